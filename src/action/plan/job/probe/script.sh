# Arguments: the payload size of a large ping, followed by one word for each test.
seconds=1
large=$1
shift
retry() { for _ in 1 2 3; do "$@" >/dev/null 2>&1 && return; done; }
reach() { retry ping -c 1 -W 1 -s "$1" "$2"; }
ping_task() {
  if ! reach 56 "$1"; then echo lost; elif reach "$large" "$1"; then echo ok; else echo small; fi
}
resolve() {
  if has getent; then getent ahostsv4 "$1."; else nslookup -type=a "$1."; fi 2>/dev/null
}
connect_vip() {
  if [ ! -e /proc/net/ip_vs ]; then echo no-ipvs
  elif ! retry connect "$3" "$2"; then echo no-listener
  elif retry connect "$1" "$2"; then echo ok
  else echo lost; fi
}
run() {
  case $1 in
    ping) echo ping "$2" $(ping_task "$2") ;;
    name) echo name "$2" $(resolve "$2") ;;
    vip) echo vip "$2" $(connect_vip "$2" "$3" "$4") ;;
  esac
}
reach 56 127.0.0.1 || exit 127
[ -e /proc/net/ip_vs ] || echo no-ipvs
count=0
for test; do
  run $test &
  count=$((count + 1))
  [ $((count % 16)) != 0 ] || wait
done
wait
echo end
