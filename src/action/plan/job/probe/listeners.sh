# Prints the listening TCP sockets, which the kernel lists before all others.
# Argument: the ID of a process whose network to inspect instead of this one's.
net=/proc/${1:-self}/net
list() {
  read -r _ || exit
  while read -r _ address _ state _ && [ "$state" = 0A ]; do echo listen "$address"; done
}
list <"$net/tcp" || exit
[ ! -e "$net/tcp6" ] || list <"$net/tcp6"
echo end
