set -f
has() { command -v "$1" >/dev/null; }
# A minimal BusyBox has no nc -z, and some images have only Bash.
case $(nc -h 2>&1) in
  *-z*) connect() { nc -z -w "$seconds" "$1" "$2"; } ;;
  *BusyBox*) connect() { nc -w "$seconds" "$1" "$2" -e true; } ;;
  *) if has bash && has timeout; then
    # Under SSH, Bash would otherwise spend the time limit on reading ~/.bashrc.
    connect() { timeout "$seconds" bash --norc -c ': <"/dev/tcp/$0/$1"' "$1" "$2"; }
  fi ;;
esac
