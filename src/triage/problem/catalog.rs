//! The catalog of rules: the ID, the category and the rank of everything that skep can report.

use std::fmt;

use serde::{Serialize, Serializer};

use super::{Family, Role, Rule, Severity};

macro_rules! rules {
    ($(
        $variant:ident = $id:literal, $family:ident, $severity:ident, $role:ident, $impact:literal,
        $description:literal;
    )*) => {
        /// Identifies a rule.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum RuleId {
            $($variant),*
        }

        impl RuleId {
            /// Returns the public ID. It must never change, because monitoring and config files
            /// refer to it.
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $id),*
                }
            }
        }

        /// All rules. Causes are listed in order of precedence, most specific first.
        pub const RULES: &[Rule] = &[$(Rule {
            id: RuleId::$variant,
            family: Family::$family,
            severity: Severity::$severity,
            role: Role::$role,
            impact: $impact,
            description: $description,
        }),*];
    };
}

// Each entry has the fields of a `Rule`: ID, family, severity, role, impact and description.
rules! {
    QuorumLost = "quorum-lost", Quorum, Critical, Standalone, 100,
        "too few managers are reachable for quorum, so nothing can be changed or rescheduled";
    ServiceDown = "service-down", Shortage, Critical, Symptom, 95,
        "a service has no running tasks although it should";
    ProxyBroken = "proxy-broken", Wiring, Critical, Standalone, 94,
        "Traefik can't list the Swarm's services, for example because it runs on a worker";
    ProxyStopped = "proxy-stopped", Container, Critical, Standalone, 94,
        "a standalone Traefik container is not running, and no other proxy serves its routes; only \
         advice unless every node was read";
    RouteBroken = "route-broken", Wiring, Critical, Standalone, 92,
        "a site is down because Traefik drops its router or can't connect to its tasks";
    SiteFailing = "site-failing", Request, Critical, Standalone, 91,
        "a site responds to two requests in a row with a 5xx status, or not within eight seconds";
    RequestsFailing = "requests-failing", Log, Critical, Standalone, 89,
        "an access log shows that at least a tenth of the requests keep failing with a 5xx status \
         or are abandoned, or that nearly all have turned into a 4xx; critical from half";
    StaleVolume = "stale-volume", Dependency, Critical, Standalone, 90,
        "a task runs on a copy of a volume that a move has superseded or that a transfer has left \
         incomplete";
    ContainerPaused = "container-paused", Container, Critical, Standalone, 88,
        "a task's container is paused, although Swarm counts it as running";
    ContainerLeftover = "container-leftover", Container, Critical, Standalone, 86,
        "a container still runs after its task has ended, for example after `docker restart`";
    RollbackPaused = "rollback-paused", Update, Critical, Symptom, 85,
        "an update failed, and its rollback failed too";
    UpdatePaused = "update-paused", Update, Critical, Symptom, 80,
        "an update paused partway because its tasks failed";
    QuorumRisk = "quorum-risk", Quorum, Critical, Standalone, 75,
        "losing one more manager would break quorum";
    NodeDown = "node-down", NodeLoss, Critical, Standalone, 70,
        "a node is down; the problems it causes are grouped under it";
    NodeDisconnected = "node-disconnected", NodeLoss, Critical, Standalone, 70,
        "a node lost its connection to the manager";
    UpdateEndless = "update-endless", Update, Critical, Symptom, 68,
        "an update with failure action continue is running or has completed, but all new tasks \
         fail";
    UpdateStuck = "update-stuck", Update, Warning, Symptom, 62,
        "an update is stuck because its new task has an error or can't be scheduled, for example \
         next to the old task with start-first";
    DiskFull = "disk-full", Node, Warning, Standalone, 61,
        "tasks are failing because their node is out of disk space";
    NodeStalled = "node-stalled", Log, Warning, Standalone, 61,
        "a node is ready, but the new tasks of several services are stuck on it";
    SiteSlow = "site-slow", Log, Warning, Standalone, 60,
        "an access log shows that most requests take over a second, and five times as long as \
         before; never in `check` or an alert";
    SiteCertificate = "site-certificate", Request, Warning, Standalone, 60,
        "the certificate for a site's host has expired; advice shortly before";
    NameAmbiguous = "name-ambiguous", Wiring, Warning, Standalone, 60,
        "a host name that a service uses resolves to several services, or to another stack's \
         instead of its own";
    RouteDegraded = "route-degraded", Wiring, Warning, Standalone, 60,
        "some requests to a site fail or reach another service, or its certificate resolver does \
         not exist";
    ServiceBelow = "service-below", Shortage, Warning, Symptom, 60,
        "a service has fewer running tasks than desired";
    PeerMissing = "peer-missing", Node, Warning, Standalone, 58,
        "a node runs tasks on overlay networks but is missing from their peers, usually because \
         port 7946 is blocked";
    GlobalMissing = "global-missing", Tasks, Warning, Symptom, 55,
        "a global service has no task on an eligible node";
    JobFailed = "job-failed", Job, Warning, Symptom, 50,
        "a job or a swarm-cronjob run has failing tasks or no attempts left";
    CrashLoop = "crash-loop", Exit, Warning, Symptom, 50,
        "tasks fail repeatedly, even if one is running at every check; shows the rate, exit codes \
         and whether the errors match";
    OomRepeated = "oom-repeated", Exit, Warning, Symptom, 49,
        "tasks were killed for lack of memory three times in six hours, even if each was replaced \
         quickly";
    UpdateRolledBack = "update-rolled-back", Update, Warning, Symptom, 48,
        "an update failed and triggered an automatic rollback";
    UpdateSlow = "update-slow", Update, Warning, Symptom, 45,
        "an update is taking much longer than its settings suggest";
    LimitReached = "limit-reached", Log, Warning, Standalone, 47,
        "a running task is out of disk space, inodes, memory, processes or files, or leaves \
         connections waiting";
    DependencyFailing = "dependency-failing", Log, Warning, Standalone, 47,
        "tasks keep failing because of a service that they use, or can't connect to it";
    ErrorsNew = "errors-new", Log, Warning, Standalone, 46,
        "running tasks keep logging an error that began with a deploy in the last day, a new \
         error that has replaced their regular lines or is about a full disk or a service that \
         they use, or a new error behind a site that can't be tested and logs no requests";
    ErrorsOnOneNode = "errors-on-one-node", Log, Warning, Standalone, 45,
        "the replicas on one node keep logging an error; only advice unless it is about a disk or \
         the network";
    LeaderChanges = "leader-changes", Manager, Warning, Standalone, 44,
        "the leader keeps changing although no manager went down";
    NodeFlapping = "node-flapping", Node, Warning, Standalone, 43,
        "a node went down several times in a short period";
    ManagerUnreachable = "manager-unreachable", Manager, Warning, Standalone, 42,
        "a manager is unreachable or otherwise unable to vote";
    RolePending = "role-pending", Manager, Warning, Standalone, 41,
        "a node's promotion or demotion has not taken effect";
    CertExpiry = "cert-expiry", Node, Warning, Standalone, 40,
        "a node has been offline for so long that its certificate may have expired";
    ClockSkew = "clock-skew", Node, Warning, Standalone, 38,
        "a node's clock differs from the leader's";
    CaRotation = "ca-rotation", Manager, Warning, Standalone, 36,
        "a root CA rotation is stuck, so nodes trust different root certificates";
    MemoryNearLimit = "memory-near-limit", Capacity, Warning, Standalone, 35,
        "a sampled task is close to its memory limit";
    NodeMemoryLow = "node-memory-low", Node, Warning, Standalone, 35,
        "a node's host metrics show little available memory";
    NodeDiskLow = "node-disk-low", Node, Warning, Standalone, 35,
        "a node's host metrics show little free space or few inodes for Docker's data";
    NodeDiskFilling = "node-disk-filling", Node, Warning, Standalone, 35,
        "at its recent rate of growth, the disk with Docker's data is full within four hours";
    DrainUnfinished = "drain-unfinished", Node, Warning, Standalone, 34,
        "a graceful drain has paused a node and made no progress for five minutes";
    MoveUnfinished = "move-unfinished", Tasks, Warning, Standalone, 34,
        "a service has had the temporary spec of a rebalance or drain for five minutes";
    TransferUnfinished = "transfer-unfinished", Tasks, Warning, Standalone, 34,
        "a backup, a restore or a move has kept a service stopped for five minutes";
    RotationUnfinished = "rotation-unfinished", Dependency, Warning, Standalone, 34,
        "services use different versions of a rotated secret or config";
    TaskOnDrained = "task-on-drained", Node, Warning, Standalone, 34,
        "tasks remain on a drained node";
    ContainerFailed = "container-failed", Container, Warning, Standalone, 33,
        "a standalone container on an overlay network has a restart policy, but failed to start";
    OrphanedTasks = "orphaned-tasks", Tasks, Warning, Standalone, 32,
        "tasks were orphaned on a lost node and may still be running there";
    SecretGone = "secret-gone", Dependency, Warning, Standalone, 31,
        "a service refers to a secret that does not exist";
    ConfigGone = "config-gone", Dependency, Warning, Standalone, 31,
        "a service refers to a config that does not exist";
    NetworkGone = "network-gone", Dependency, Warning, Standalone, 31,
        "a service refers to a network that does not exist";
    NetworkFull = "network-full", Dependency, Warning, Standalone, 31,
        "a network is almost out of addresses";
    PortTwice = "port-twice", Dependency, Warning, Standalone, 30,
        "several services publish the same routing mesh port";
    DigestDrift = "digest-drift", Image, Warning, Standalone, 30,
        "a service's tasks run different digests of the same tag";
    VolumeLeft = "volume-left", Dependency, Warning, Standalone, 29,
        "a single-replica service moved away from the data in its local volume";
    VolumeSplit = "volume-split", Dependency, Warning, Standalone, 29,
        "services share a local volume, but run or may run on different nodes, where each has its \
         own copy";
    CpuThrottled = "cpu-throttled", Capacity, Warning, Standalone, 28,
        "a sampled task is being slowed down by its CPU limit";
    CapacityFull = "capacity-full", Capacity, Warning, Standalone, 28,
        "almost all CPU or memory is reserved";

    NoDiskSpace = "no-disk-space", Dependency, Warning, Cause, 0,
        "tasks fail because the disk is full";
    BindMissing = "bind-missing", Dependency, Warning, Cause, 0,
        "a bind mount's source path does not exist on the node";
    SecretMissing = "secret-missing", Dependency, Warning, Cause, 0,
        "a secret is not available on the node";
    ConfigMissing = "config-missing", Dependency, Warning, Cause, 0,
        "a config is not available on the node";
    NetworkMissing = "network-missing", Dependency, Warning, Cause, 0,
        "a network is not available on the node";
    VolumeFailed = "volume-failed", Dependency, Warning, Cause, 0,
        "a volume can't be mounted";
    AddressExhaustion = "address-exhaustion", Address, Warning, Cause, 0,
        "a network is out of addresses";
    AddressConflict = "address-conflict", Address, Warning, Cause, 0,
        "a network's address or subnet conflicts with another on the node";
    RegistryAuth = "registry-auth", Image, Warning, Cause, 0,
        "the registry rejects the node's credentials";
    RegistryLimit = "registry-limit", Image, Warning, Cause, 0,
        "the registry's rate limit was reached";
    RegistryUnreachable = "registry-unreachable", Image, Warning, Cause, 0,
        "the node can't reach the registry";
    ImagePlatform = "image-platform", Image, Warning, Cause, 0,
        "the image was not built for the node's platform";
    ImageMissing = "image-missing", Image, Warning, Cause, 0,
        "the image was not found on some or all nodes";
    OomKilled = "oom-killed", Exit, Warning, Cause, 0,
        "exit 137 with a memory limit, usually an OOM kill";
    Killed = "killed", Exit, Warning, Cause, 0,
        "exit 137 without a memory limit";
    Unhealthy = "unhealthy", Exit, Warning, Cause, 0,
        "the container was stopped because its health check failed";
    Terminated = "terminated", Exit, Warning, Cause, 0,
        "exit 143: the container received SIGTERM";
    CommandFailed = "command-failed", Exit, Warning, Cause, 0,
        "exit 126 or 127: the command can't be run";
    StartFailed = "start-failed", Exit, Warning, Cause, 0,
        "the container can't be started";
    PortTaken = "port-taken", Dependency, Warning, Cause, 0,
        "another process on the node is using the port";
    NoNodeConstraint = "no-node-constraint", Placement, Warning, Cause, 0,
        "no node meets the constraints; shows the failing constraint and each node's value";
    NoNodeResources = "no-node-resources", Placement, Warning, Cause, 0,
        "no node has enough unreserved resources; shows each node's shortfall";
    NoNodePort = "no-node-port", Placement, Warning, Cause, 0,
        "a host port is in use on every eligible node";
    NoNodeMax = "no-node-max", Placement, Warning, Cause, 0,
        "the service has more replicas than max-replicas-per-node allows";
    NoNodePlatform = "no-node-platform", Placement, Warning, Cause, 0,
        "no node matches the image's platform";
    NoNodePlugin = "no-node-plugin", Placement, Warning, Cause, 0,
        "no node has the volume, network or log plugin";
    NoNodeVolume = "no-node-volume", Placement, Warning, Cause, 0,
        "no node can reach the CSI volume";
    NoNodeAvailable = "no-node-available", Placement, Warning, Cause, 0,
        "all eligible nodes are down, paused or drained";
    AttemptsUsedUp = "attempts-used-up", Job, Warning, Cause, 0,
        "the restart policy allows no further restarts";
    DependencyUnreachable = "dependency-unreachable", Exit, Warning, Cause, 0,
        "the process exits with an error, and uses the name of a service that it can't resolve";
    ExitCode = "exit-code", Exit, Warning, Cause, 0,
        "the process exited with any other non-zero code";
    ExitZero = "exit-zero", Exit, Warning, Cause, 0,
        "the process keeps exiting with code 0 although its restart policy expects it to keep \
         running";
    TaskError = "task-error", Exit, Warning, Cause, 0,
        "an engine error that no other rule recognizes, quoted verbatim";
    StuckNew = "stuck-new", Waiting, Warning, Cause, 0,
        "tasks are waiting for network addresses";
    StuckPending = "stuck-pending", Waiting, Warning, Cause, 0,
        "tasks are waiting to be scheduled";
    StuckAllocated = "stuck-allocated", Waiting, Warning, Cause, 0,
        "tasks have addresses but have not reached the scheduler";
    StuckAssigned = "stuck-assigned", Waiting, Warning, Cause, 0,
        "tasks are waiting for their node to start them";
    StuckPreparing = "stuck-preparing", Waiting, Warning, Cause, 0,
        "tasks are stuck in `preparing`, usually on an image pull";
    StuckStarting = "stuck-starting", Waiting, Warning, Cause, 0,
        "tasks are stuck in `starting` because the health check has not passed or the container \
         has not started";
    HealthCheckPending = "health-check-pending", Waiting, Warning, Cause, 0,
        "a service that was serving has had no running task for a minute, because its health \
         check has a long interval";

    ManagersEven = "managers-even", Manager, Advice, Advice, 20,
        "an even number of managers, which adds no fault tolerance";
    NodeNeverJoined = "node-never-joined", Node, Advice, Advice, 20,
        "node entries left by an interrupted join";
    ManagerSingle = "manager-single", Manager, Advice, Advice, 19,
        "a multi-node Swarm with only one manager";
    NodeLeftBehind = "node-left-behind", Node, Advice, Advice, 19,
        "stale entries of hosts that rejoined the Swarm";
    CapacitySpare = "capacity-spare", Capacity, Advice, Advice, 18,
        "not enough spare capacity to lose the node with the most reservations";
    ManagerLoad = "manager-load", Manager, Advice, Advice, 17,
        "managers that also run heavy workloads";
    EngineSkew = "engine-skew", Manager, Advice, Advice, 16,
        "nodes run different engine versions";
    NodePaused = "node-paused", Node, Advice, Advice, 15,
        "paused nodes, which keep their tasks but get no new ones";
    GlobalNowhere = "global-nowhere", Spread, Advice, Advice, 16,
        "global services whose constraints no available node meets";
    AllOnOne = "all-on-one", Spread, Advice, Advice, 14,
        "services with all replicas on one node";
    Unbalanced = "unbalanced", Spread, Advice, Advice, 13,
        "nodes that are nearly empty after coming back";
    Pinned = "pinned", Spread, Advice, Advice, 12,
        "services tied to one node by a local volume or constraints";
    HalfOnOne = "half-on-one", Spread, Advice, Advice, 12,
        "services with more than half of their replicas on one node";
    ImageDiffers = "image-differs", Log, Advice, Advice, 12,
        "services whose tag is a different image on different nodes";
    StackVersions = "stack-versions", Image, Advice, Advice, 12,
        "stacks that run multiple versions of one image";
    StackDrift = "stack-drift", Spec, Advice, Advice, 13,
        "stacks that have changed since their last deploy";
    DeployUnfinished = "deploy-unfinished", Spec, Advice, Advice, 14,
        "skep deploys that were interrupted or failed partway";
    CanaryUnfinished = "canary-unfinished", Spec, Advice, Advice, 14,
        "services that still have the update policy of a canary rollout";
    SingleReplica = "single-replica", Spread, Advice, Advice, 11,
        "services with only one replica";
    SecretUnused = "secret-unused", Dependency, Advice, Advice, 7,
        "unused secrets that are more than a day old";
    ConfigUnused = "config-unused", Dependency, Advice, Advice, 7,
        "unused configs that are more than a day old";
    NetworkUnused = "network-unused", Dependency, Advice, Advice, 7,
        "unused networks that are more than a day old";
    DependencyUnattached = "dependency-unattached", Wiring, Advice, Advice, 16,
        "services that name a service on another network";
    PortClosed = "port-closed", Wiring, Advice, Advice, 16,
        "services that listen on only some of their published ports";
    RouteDoubtful = "route-doubtful", Wiring, Advice, Advice, 16,
        "services whose Traefik labels may not work";
    ProbeInvalid = "probe-invalid", Request, Advice, Advice, 16,
        "services with an invalid skep.probe label";
    NoIpvs = "no-ipvs", Node, Advice, Advice, 21,
        "nodes without IPVS, which virtual IPs and the routing mesh need";
    UpdateFrequent = "update-frequent", Update, Advice, Advice, 16,
        "services that were updated ten times or more in the last hour";
    SubnetCoversNodes = "subnet-covers-nodes", Dependency, Advice, Advice, 15,
        "overlay networks whose subnet contains a node's address";
    StartFirstData = "start-first-data", Spec, Advice, Advice, 15,
        "services whose start-first updates run two copies on the same data";
    NoHealthCheck = "no-health-check", Spec, Advice, Advice, 10,
        "published services with no health check in their spec";
    NoLimits = "no-limits", Spec, Advice, Advice, 9,
        "services without a memory limit";
    UpdatePausedDone = "update-paused-done", Update, Advice, Advice, 9,
        "updates that Docker shows as paused although their tasks have completed or recovered";
    ImageLatest = "image-latest", Image, Advice, Advice, 8,
        "services that have run the latest tag for a long time without an update";
}

impl RuleId {
    pub fn rule(self) -> &'static Rule {
        &RULES[self as usize]
    }
}

impl fmt::Display for RuleId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl Serialize for RuleId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

/// Looks up a rule by its public ID.
pub fn rule(id: &str) -> Option<&'static Rule> {
    RULES.iter().find(|rule| rule.id.as_str() == id)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Catches a new rule that is put in a different family from the rules with the same prefix.
    #[test]
    fn rules_with_same_prefix_share_a_family() {
        for (prefix, family) in [
            ("quorum-", Family::Quorum),
            ("no-node-", Family::Placement),
            ("stuck-", Family::Waiting),
            ("update-", Family::Update),
            ("rollback-", Family::Update),
            ("service-", Family::Shortage),
            ("address-", Family::Address),
        ] {
            let matching: Vec<&Rule> =
                RULES.iter().filter(|r| r.id.as_str().starts_with(prefix)).collect();
            assert!(
                !matching.is_empty() && matching.iter().all(|r| r.family == family),
                "{prefix}"
            );
        }
    }
}
