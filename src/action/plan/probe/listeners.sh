# Prints the listening TCP sockets, which the kernel lists before all others.
list() {
  read -r _ || exit
  while read -r _ address _ state _ && [ "$state" = 0A ]; do echo listen "$address"; done
}
list </proc/net/tcp || exit
[ ! -e /proc/net/tcp6 ] || list </proc/net/tcp6
echo end
