# Prepares the host's sshd in a container, so that it accepts only the public key in $KEY.
# The exit code 3 means that the host has no sshd.
sshd=$(command -v sshd) || exit 3
set -e

# Distributions expect their empty directory in different places.
mkdir -p /etc /root /run/sshd /var/empty/sshd /var/lib/empty
printf '%s\n' 'root:*:0:0::/root:/bin/sh' 'sshd:*:65534:65534::/:/bin/false' >/etc/passwd
printf '%s\n' 'root:*:0:' 'tty:*:5:' >/etc/group
printf '%s\n' "$KEY" >/run/authorized_keys
ssh-keygen -q -t ed25519 -N '' -C '' -f /run/host_key

cat >/run/sshd_config <<END
HostKey /run/host_key
AuthorizedKeysFile /run/authorized_keys
AuthenticationMethods publickey
PermitRootLogin yes
PermitUserRC no
StrictModes no
PidFile none
MaxSessions 100
ClientAliveInterval 3
ClientAliveCountMax 3
END
echo "@ready $(cat /run/host_key.pub)" >&2
