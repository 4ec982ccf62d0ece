# Arguments: a host, a port or 0, and the addresses of the host's tasks.
seconds=3
host=$1
port=$2
shift 2
if has getent; then echo name "$host" $(getent ahostsv4 "$host" 2>/dev/null)
elif has nslookup; then echo name "$host" $(nslookup -type=a "$host." 2>/dev/null); fi
[ -e /proc/net/ip_vs ] || echo no-ipvs
attempt() { if connect "$1" "$port" </dev/null >/dev/null 2>&1; then echo ok; else echo failed; fi; }
if has connect && [ "$port" != 0 ]; then
  for address; do echo task "$address" $(attempt "$address") & done
  echo port "$port" $(attempt "$host")
  wait
fi
echo end
