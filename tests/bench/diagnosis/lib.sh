# The lab, helpers and scoring that both sets of applications share.
#
# A set's `run` sets WORK, LAB, NET and BR, and then sources this file and the set's apps.sh, which defines:
#   start_apps            Deploys the applications and starts the traffic.
#   address SITE          Prints the address of the site's proxy.
#   is_restored           Succeeds once the sites work again after an undo.
#   is_quiet NAME         Succeeds if the saved answer is right for a healthy Swarm.
#   is_right NAME GRADE   Succeeds if the saved answer to a fault counts toward the score.
#   update_timeout        The seconds to wait for an update or a rollback.
BENCH=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
export LAB NET BR SSH=1 ENGINES=${ENGINES:-sid trixie sid} USR=$WORK/root/usr
export XDG_STATE_HOME=$LAB/state XDG_CONFIG_HOME=$LAB/config PATH=$LAB/bin:$PATH; unset DOCKER_HOST
H=ssh://root@$NET.1$LAB/n1/docker.sock OUT=${OUT:-$WORK/out}

# Helpers for faults and releases.
swarm() { "$BENCH/../../swarm/lab" "$@"; }
d() { docker -H "unix://$LAB/n1/docker.sock" "$@"; }
s() { "$SKEP" --config "$LAB/skep.toml" -H "$H" "$@"; }
inside() { # [EXEC_FLAG] SERVICE COMMAND... Runs a command in the first task.
  local flag=; [[ $1 == -* ]] && { flag=$1; shift; }
  local node id; read -r node id < <(d service ps "$1" -f desired-state=running --no-trunc --format '{{.Node}} {{.Name}}.{{.ID}}'); shift
  docker -H "unix://$LAB/n${node#node}/docker.sock" exec $flag "$id" "$@"
}
on_node() { local n=$1; shift; nsenter --net="/run/netns/${BR:?}n$n" "$@"; }
job() { local name=$1 net=$2; shift 2
  d service create -d -q --no-resolve-image --endpoint-mode dnsrr --restart-condition none --stop-grace-period 1s --mount "type=bind,src=$USR,dst=/usr,ro" --name "$name" --network "$net" "$@" >/dev/null; }
update() { timeout "$update_timeout" docker -H "unix://$LAB/n1/docker.sock" service update -q --no-resolve-image "$@" >/dev/null; }
back() { local n pids=(); for n; do timeout "$update_timeout" docker -H "unix://$LAB/n1/docker.sock" service rollback -q "$n" >/dev/null & pids+=($!); done; wait "${pids[@]}"; }
service() { site=${1%_*}; s service update "$@" --no-resolve-image --yes --verify 30s; }
status() { curl -s -g --noproxy '*' -m "${3:-10}" -o /dev/null -w '%{http_code}' -H "Host: $1.test" "http://$(address "$1")${2:-/}"; }
await() { for _ in $(seq 90); do eval "$1" >/dev/null 2>&1 && return; sleep 2; done; echo "timed out: $1" >&2; return 1; }
users() { # SITE SECONDS. Summarizes the recent responses, except to requests marked SCAN or ABORT.
  awk -v s="$1" -v t=$(($(date +%s) - $2)) '$1>=t && $2==s && $3!="SCAN" && $3!="ABORT" {n[$5]++; k++; d+=$6} END {printf "%s: ", s; for (c in n) printf "%s×%d ", c, n[c]; printf "mean %.2fs", k ? d/k : 0}' "$LAB/traffic.log"
}

# The lab. `stop` ends the processes in "background" and detaches the devices in "disks".
background=() disks=()
disk() { # NODE VOLUME SIZE. Creates a volume that can be filled.
  local image=${LAB:?}/$2.img device
  rm -f "$image"; truncate -s "$3" "$image"; mkfs.ext4 -q -m 0 "$image"; device=$(losetup -f --show "$image") || return; disks+=("$device")
  swarm d "$1" volume create -o type=ext4 -o "device=$device" "$2" >/dev/null
}
deploy() { local file; for file; do d stack deploy --detach=true --resolve-image never -c "$file" "$(basename "$file" .yml)" >/dev/null || return; done; }
start_traffic() { ./traffic "$1" 7200 >"$LAB/traffic.log" & background+=($!); sleep 30; }
start_lab() {
  local n traefik; traefik=$(command -v traefik) || { echo 'Put traefik on the PATH.'; return 1; }
  [ -f "$WORK/base.tar" ] || ./build "$WORK" || return
  swarm up 1 2 >/dev/null || return; rm -rf "${LAB:?}/state"; mkdir -p "$LAB/bin" "$OUT"; echo "* $(cat "$LAB/hostkey.pub")" >"$LAB/known"
  printf 'Host *\n IdentityFile %s/key\n UserKnownHostsFile %s/known\n' "$LAB" "$LAB" >"$LAB/ssh_config"
  printf '#!/bin/sh\nexec /usr/bin/ssh -F %s/ssh_config "$@"\n' "$LAB" | install /dev/stdin "$LAB/bin/ssh"
  for n in 1 2 3; do printf '[nodes.node%s]\nsocket = "%s"\n' $n "$LAB/n$n/docker.sock"; done >"$LAB/skep.toml"
  ./images "$WORK" "$traefik" "unix://$LAB"/n{1,2,3}/docker.sock || return
  d network create -d overlay public >/dev/null && deploy "$BENCH/edge.yml"
}
stop() { ((!${#background[@]})) || kill "${background[@]}" 2>/dev/null; swarm down >/dev/null 2>&1; ((!${#disks[@]})) || losetup -d "${disks[@]}"; }
start() { trap stop EXIT; start_lab && start_apps || { echo 'The setup failed.'; exit 2; }; : >"$OUT/results"; }

# Scoring.
right=0 total=0; declare -A grades=([named]=0 [shown]=0 [missed]=0 [wrong]=0)
cases_in() { grep -oE '^[a-z]+(-[a-z]+)+\(' "$1" | tr -d '('; }
usage() { sed -n '2,/^set /s/^# \?//p' run; exit 2; }
check_cases() { local name; (($#)) || usage; for name; do declare -F -- "$name" >/dev/null || { echo "No such case: $name"; exit 2; }; done; }
record() { total=$((total + 1)); printf '%s %-24s %s%s\n' "$(date +%T)" "$1" "$2" "${3:+ ($3)}" | tee -a "$OUT/results"; }
pass() { right=$((right + 1)); record "$@"; }
expect() { site=$1 objects=$2 may_change=$2; facts=("${@:3}"); }
also() { site2=$1 objects2=$2; facts2=("${@:3}"); }
investigate() { # NAME. Saves the answer as text and as JSON, and sets "code" and "took".
  [ -z "${RECORD:-}" ] || "$BENCH/record" "$RECORD" "$1" "$LAB"/n{1,2,3}/docker.sock
  local t=$EPOCHREALTIME; s why >"$OUT/$1" 2>&1; code=$?; took="why $(awk "BEGIN {printf \"%.1f\", $EPOCHREALTIME - $t}")s at load $(cut -d' ' -f1 /proc/loadavg)"
  s why --json >"$OUT/$1.json" 2>/dev/null
}
healthy() { # NAME [RESPONSES]
  investigate "$1"; local note=$took${2:+; $2}
  if ((code == 0)) && is_quiet "$1"; then pass "$1" ok "$note"; else record "$1" "false alarm: $(head -1 "$OUT/$1")" "$note"; fi
}
without_objects() { python3 -c 'import json, re, sys; r = json.load(sys.stdin); print(json.dumps({"problems": [p for p in r["problems"] if not re.fullmatch(sys.argv[1], p["object"])]}))' "$1"; }
grade() { # NAME. Prints the grade of the saved answer. With two problems, the worse grade counts.
  local first second worst
  first=$(without_objects "${objects2:--}" <"$OUT/$1.json" | "$BENCH/grade" "$OUT/$1" "$objects" "$may_change" "${facts[@]}") || return
  [ -n "$site2" ] || { echo "$first"; return; }
  second=$(without_objects "$objects" <"$OUT/$1.json" | "$BENCH/grade" "$OUT/$1" "$objects2" '' "${facts2[@]}") || return
  for worst in wrong missed shown named; do printf '%s\n' "$first" "$second" | grep -m1 "^$worst" && return; done
}
hold() {
  echo "Try: PATH=$LAB/bin:\$PATH $SKEP --config $LAB/skep.toml -H $H why. To go on: rm $LAB/hold"
  : >"$LAB/hold"; for _ in $(seq 3600); do [ -e "$LAB/hold" ] || break; sleep 1; done
}
fault() { # NAME. A fault can set "harm" to describe damage that the latest responses don't show.
  path=/ pause=45 site2= objects2= harm=; $1; sleep $pause; got="$(users $site 30)${site2:+; $(users $site2 30)}${harm:+; $harm}"; investigate "$1"
  verdict=$(grade "$1" 2>"$OUT/$1.errors") || verdict="missed: grading failed, see $1.errors"
  ((++grades[${verdict%%:*}]))
  if is_right "$1" "$verdict"; then pass "$1" "$verdict" "$took; $got"; else record "$1" "$verdict" "$took; $got"; fi
  [ -z "${HOLD:-}" ] || hold
  undo; await is_restored || exit 2; sleep 30
}
calm() { undo() { :; }; $1; sleep $pause; healthy "$1" "$(users $site 30)"; undo; sleep 10; }
release() {
  path=/ undo=; $1 >"$OUT/$1" 2>&1; code=$?; got=$(users $site 28)
  grep -qi converged "$OUT/$1" || code="$code without converging"
  case $1:$code in good-*:0 | bad-*:1) pass "$1" ok "$got" ;; *) record "$1" "exit $code" "$got" ;; esac
  if [ -n "$undo" ]; then back $undo; await is_restored || exit 2; sleep 30; else sleep "${pause_after_good_release:-0}"; fi
}
run_cases() { local name; for name; do case $name in good-* | bad-*) release "$name" ;; calm-*) calm "$name" ;; *) fault "$name" ;; esac; done; }
summary() {
  echo "Faults: ${grades[named]} named, ${grades[shown]} shown, ${grades[missed]} missed, ${grades[wrong]} wrong"
  echo "$right of $total right; skep's output is in $OUT"; ((right == total))
}
