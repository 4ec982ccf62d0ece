echo
checksum() { cksum | tr ' ' :; }
check() {
  # Unlike `test -e`, `ls` tells a missing path from an unreadable one.
  case $(LC_ALL=C ls -dL "$2" 2>&1 >/dev/null) in
    '') ;;
    *': No such file or directory') echo "@missing $1"; return ;;
    *) return ;;
  esac
  kind=empty sum=
  if [ -f "$2" ]; then
    kind=file
    [ -r "$2" ] && [ "$(find -H "$2" -size -16384k)" ] && sum=$(checksum <"$2")
  elif [ -d "$2" ] && [ "$(find -H "$2" ! -type d ! -type s ! -type p -print -quit 2>&1)" ]; then
    kind=directory
    [ -r "$2" ] && sum=$(cd "$2" && find . -maxdepth 1 | head -n 1000 | LC_ALL=C sort | checksum)
  fi 2>/dev/null
  echo "@$kind $1 $sum $(readlink -f "$2")"
}
