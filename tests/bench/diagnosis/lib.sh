# Helpers for run, faults and releases.
swarm() { "$S/../../swarm/lab" "$@"; }
d() { docker -H "unix://$LAB/n1/docker.sock" "$@"; }
s() { "$SKEP" --config "$LAB/skep.toml" -H "$H" "$@"; }
inside() { # [EXEC_FLAG] SERVICE COMMAND... Runs a command in the first task.
  local flag=; [[ $1 == -* ]] && { flag=$1; shift; }
  local node id; read -r node id < <(d service ps "$1" -f desired-state=running --no-trunc --format '{{.Node}} {{.Name}}.{{.ID}}'); shift
  docker -H "unix://$LAB/n${node#node}/docker.sock" exec $flag "$id" "$@"
}
sql() { inside shop_postgres psql -qAt -U postgres shop -c "$1"; }
mysql() { inside blog_db mariadb --no-defaults -S /run/mysqld/mysqld.sock wordpress -e "$1"; }
redis() { inside shop_redis redis-cli "$@" >/dev/null; }
hang_up() { sql "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type='client backend' AND pid<>pg_backend_pid()" >/dev/null; }
update() { timeout 120 docker -H "unix://$LAB/n1/docker.sock" service update -q --no-resolve-image "$@" >/dev/null; }
back() { local n pids=(); for n; do timeout 90 docker -H "unix://$LAB/n1/docker.sock" service rollback -q "$n" >/dev/null & pids+=($!); done; wait "${pids[@]}"; }
nginx_with() { # NAME SED
  sed "$2" blog/nginx.conf | d config create "$1" - >/dev/null 2>&1; update blog_nginx --config-rm blog_nginx --config-add "src=$1,target=/etc/nginx/nginx.conf"
}
status() { curl -s --noproxy '*' -m "${3:-10}" -o /dev/null -w '%{http_code}' -H "Host: $1.test" "http://$NET.1${2:-/}"; }
await() { for _ in $(seq 45); do eval "$1" >/dev/null 2>&1 && return; sleep 2; done; echo "timed out: $1" >&2; return 1; }
users() { # SITE SECONDS. The responses that users got lately.
  awk -v s="$1" -v t=$(($(date +%s) - $2)) '$1>=t && $2==s && $3!="ABORT" {n[$5]++; k++; d+=$6} END {for (c in n) printf "%s×%d ", c, n[c]; printf "mean %.2fs\n", k ? d/k : 0}' "$LAB/traffic.log"
}
