# Connects standard input and output to sshd at the address in the first line of input.
read -r -t 300 address || exit

# The node's address takes a moment to spread through the overlay network.
SECONDS=0
until exec 3<>"/dev/tcp/$address/22"; do
  ((SECONDS < 20)) || exit
  sleep 0.1
done
echo '@ready' >&2

cat <&0 >&3 &
cat <&3 &
wait -n
