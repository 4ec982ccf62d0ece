set -f
has() { command -v "$1" >/dev/null; }
# A minimal BusyBox has no nc -z, and some images have only Bash.
case $(nc -h 2>&1) in
  *-z*) connect() { nc -z -w 1 "$1" "$2"; } ;;
  *BusyBox*) connect() { nc -w 1 "$1" "$2" -e true; } ;;
  *) if has bash && has timeout; then
    connect() { timeout 1 bash -c ': <"/dev/tcp/$0/$1"' "$1" "$2"; }
  fi ;;
esac
