# Prints the programs outside containers that use the most CPU, each after its ticks in one second.
# The cgroup of a container is named after its ID.
echo @processes
{
  grep -lE '[0-9a-f]{64}' /proc/[0-9]*/cgroup
  cat /proc/[0-9]*/stat
  sleep 1
  cat /proc/[0-9]*/stat
} 2>/dev/null | awk '
  /^\/proc\// { split($0, path, "/"); contained[path[3]]; next }
  $1 in contained { next }
  {
    pid = $1
    name = $0; sub(/^[^(]*\(/, "", name); sub(/\)[^)]*$/, "", name)
    sub(/.*\) /, ""); ticks = $12 + $13
    if (pid in earlier) used[name] += ticks - earlier[pid]
    earlier[pid] = ticks
  }
  END { for (name in used) if (used[name] >= 5) print used[name], name }
' | sort -rn | head -n 3
