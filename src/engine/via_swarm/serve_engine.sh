# With -d, sshd serves one connection and exits. It is stopped unless somebody logs in soon.
"$sshd" -d -f /run/sshd_config -o MaxSessions=0 2>&1 | {
  timeout 25 sed '/^Accepted publickey /q' >&2 || kill 0
  cat >/dev/null
}
