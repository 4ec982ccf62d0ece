# The container already has the host's processes and network. Commands also get its files.
cat >/run/enter_host <<'END'
exec nsenter --target 1 --mount --uts --ipc -- /bin/sh -c \
  'SHELL=$(command -v bash || echo /bin/sh); cd; eval "$SSH_ORIGINAL_COMMAND"'
END
exec "$sshd" -i -e -f /run/sshd_config -o LogLevel=ERROR -o 'ForceCommand=. /run/enter_host'
