# Prints the sockets, the open files and the free space of a container.
# Arguments: the container's ID, its main process, and the host paths of its mounts.
pid=$2
grep -qs "$1" "/proc/$pid/cgroup" || exit
shift 2

# The kernel lists the listening sockets (state 0A) first. 01 is established, and 08 is closed by the peer.
# 02 is connecting. The seventh column counts the retransmissions since the last acknowledgment.
# 03 is an incomplete handshake. The task's own full accept queue can stall that, so the client isn't silent.
cat "/proc/$pid/net/tcp" "/proc/$pid/net/tcp6" 2>/dev/null | awk '
  $1 == "sl" { next }
  { split($2, own, ":"); split($3, peer, ":"); split($5, queue, ":") }
  $4 == "0A" { listens[own[2]]; print "queued", queue[2]; next }
  own[2] in listens && $4 != "03" && $7 != "00000000" && r++ < 200 { print "silent", peer[1] ":0" }
  own[2] in listens { clients[peer[1]]; unattended += $4 == "08" || $4 == "01" && queue[2] != "00000000"; next }
  { servers[$3] += $4 == "01"; resent[$3] += ($4 == "01" || $4 == "02") && $7 != "00000000" }
  END {
    print "unattended", unattended + 0
    for (address in clients) if (c++ < 200) print "client", address ":0"
    for (address in servers) if (s++ < 200) print "server", address, servers[address], resent[address]
  }'

# A request can follow the previous reply within one clock tick. It then shows by its delayed acknowledgment.
nsenter -t "$pid" -n ss -tni state established 2>/dev/null | awk '
  function age(name) { return match($0, name ":[0-9]+") ? substr($0, RSTART + 8, RLENGTH - 8) + 0 : 0 }
  NR == 1 { print "timers"; next }
  /^[0-9]/ { peer = $4; next }
  { sent = age("lastsnd"); received = age("lastrcv"); delay = sent - age("lastack") }
  sent >= 1000 && (sent < received || sent == received && delay >= 30 && delay <= 250) { if (n++ < 1000) print "wait", peer, sent }'

# From Linux 6.2, the size of the fd directory is the number of open files. Listing it needs root.
for process in "$pid" $(cut -d' ' -f1-8 "/proc/$pid/task/$pid/children" 2>/dev/null); do
  open=$(stat -c %s "/proc/$process/fd")
  [ "$open" != 0 ] || open=$(ls "/proc/$process/fd" | wc -l)
  while read -r _ first second limit _; do
    [ "$first $second" != "open files" ] || echo files "$open" "$limit"
  done <"/proc/$process/limits"
done 2>/dev/null

# A network file system can hang.
index=0
for path; do
  timeout 1 stat -f -c "mount $index %S %b %a %c %d" "$path" 2>/dev/null
  index=$((index + 1))
done
echo end
