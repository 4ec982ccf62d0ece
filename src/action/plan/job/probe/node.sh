# Arguments: the node's address, followed by the ports to connect to.
seconds=2
address=$1
shift
grep -qwF -- "$address" /proc/net/fib_trie || { echo foreign-address; echo end; exit; }
[ -e /proc/net/ip_vs ] || echo no-ipvs
# Docker reserves a published port with a socket that accepts connections but never serves them. A
# connection that reaches a task leaves no socket with that port on the node.
sockets() { grep -sh "^ *[0-9]*: [0-9A-F]*:$(printf %04X "$1") " /proc/net/tcp /proc/net/tcp6 | wc -l; }
attempt() {
  before=$(sockets "$1")
  if ! connect "$address" "$1" >/dev/null 2>&1; then echo failed
  elif [ $(sockets "$1") -gt $before ]; then echo local
  else echo ok; fi
}
has connect || set --
for port; do
  (result=$(attempt "$port"); [ "$result" = ok ] || result=$(attempt "$port"); echo port "$port" "$result") &
done
wait
echo end
