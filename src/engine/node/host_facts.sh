# Prints whether the kernel has IPVS, the host's IPv4 addresses, and the processes on some ports.
# Arguments: the TCP ports.
echo
[ -r /proc/net/tcp ] || exit 0
[ -e /proc/net/ip_vs ] || echo no-ipvs
awk '$3 == "LOCAL" && $1 == "/32" { print "address", last } { last = $2 }' /proc/net/fib_trie
for port; do
  inode=$(cat /proc/net/tcp /proc/net/tcp6 2>/dev/null |
    awk -v port="$(printf ':%04X$' "$port")" '$4 == "0A" && $2 ~ port { print $10; exit }')
  # Only root can list the files of other users' processes.
  pid=$(ls -l /proc/[0-9]*/fd 2>/dev/null |
    awk -F/ -v socket="socket:[$inode]" '/^\/proc/ { pid = $3 } index($0, socket) { print pid; exit }')
  [ -z "$pid" ] || echo process "$port" "$pid" "$(cat "/proc/$pid/comm")"
done
echo end
