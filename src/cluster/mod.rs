//! The model of one Swarm: its nodes, services and tasks, and their history.
//!
//! This module is pure: it does no I/O, reads no clock and knows nothing about the terminal. The
//! store changes only through [`Store::apply`] with a [`Delta`]. The same engine state always
//! produces the same store, regardless of the order in which deltas and resyncs arrive.

mod addresses;
mod attachments;
mod audit_result;
mod clock;
mod data_location;
mod delta;
mod disk_usage;
mod evidence;
mod history;
mod host;
mod ids;
mod journal;
mod leaderless;
mod lineage;
mod log_coverage;
mod log_retention;
mod lost_route;
mod machine;
mod named_services;
mod node_facts;
mod object;
mod observation;
mod outage;
mod overlay;
mod proxies;
mod quorum;
mod registry;
mod relations;
mod scheduling;
mod secret_detection;
mod silence;
mod site_checks;
mod site_status;
pub mod spec;
mod stays;
mod storage;
mod store;
mod stray;
mod swarm;
mod task_error;
mod time;
mod time_format;
mod time_input;
mod traffic;
mod transfer;
mod unavailable;
mod usage;
mod versions;
mod vitals;
mod wiring;

pub use addresses::AddressUsage;
pub use attachments::{AttachedContainer, NetworkInUse};
pub use audit_result::AuditResult;
pub use clock::Clock;
pub use data_location::{
    Copies, CopyState, CopySummary, DataLocation, SplitVolume, Storage, VolumeUse, last_task_node,
    locate_data, split_volumes, started_tasks,
};
pub use delta::{ClusterInfo, Delta, EngineEvent, ListId, ListScope};
pub use disk_usage::{
    CacheRecord, DiskScope, DiskUsage, LARGE_LOG_BYTES, LogOwner, LogUsage, NodeDiskUsage,
    sum_bytes,
};
pub use evidence::{
    EVIDENCE_VALIDITY, FailingRequests, LogTail, Reading, RecentErrors, RunningError, TaskOutput,
};
pub use history::{
    Crash, CrashLimits, CrashLoop, IdleSlots, IdleState, OBSERVATION_PERIOD, RECENT_WINDOW,
    ServiceHistory, SlotHistory, TaskHistory, are_all_tasks_crashing, classify_idle_slots,
    confirmed_crash_loop, current_spec_failure, exited_prematurely, running_since,
};
pub use host::{
    ContainerDetails, Host, HostContents, HostFacts, HostQuery, HostReading, Liveness, Login,
};
pub use ids::{ConfigId, ContainerId, NetworkId, NodeId, SecretId, ServiceId, TaskId};
pub use journal::{
    Consequence, Disruption, DisruptionKind, EnteredState, Entry, EntryCategory, EntryLevel,
    Journal, NodeObservations, Observations, PastChange, Period, ProblemOnset, Subject,
    consequences, failures, failures_after,
};
pub use leaderless::{
    Leaderless, MAX_ELECTION_TIME, MAX_LEADER_FAILOVER_TIME, ManagerReport, needed,
};
pub use lineage::{Lineage, Source};
pub use log_coverage::LogGap;
pub use lost_route::{EarlierResponse, LostRoute};
pub use machine::{Disk, Inodes, Machine, Pressures};
pub use named_services::{NameEvent, NamedServices};
pub use node_facts::{ContainerStorage, ImageNeed, NodeContents, NodeFacts, NodeQuery, Pull};
pub use object::{
    Attachment, Availability, Config, Container, ContainerExit, ContainerHealth, ContainerPort,
    ContainerState, Drift, EndpointMode, EngineTaskCounts, FailureAction, HealthCheck, IMAGE_LABEL,
    ImageUse, Manager, Membership, Mode, Mount, Network, Node, NodeState, ONE_OFF_LABEL, Platform,
    Port, PublishMode, Reachability, Reference, Resource, Resources, RestartCondition,
    RestartPolicy, Role, RolledBackDeploy, STACK_LABEL, Secret, Service, ServiceDrift, SlotKey,
    Stack, StackDeploy, Subnet, Task, TaskHealthCheck, TaskSpec, TaskState, UnfinishedDeploy,
    UpdateConfig, UpdateState, UpdateStatus, Volume, format_resource, image_parts, rotation,
    rotation_base_name, summarize_change, uses_slot,
};
pub use observation::{Confinement, Fact, Observation, QuotedLine, Slowdown};
pub use outage::{Outage, OutageCause, OutageVerdict};
pub use overlay::{
    ConnectResult, NetworkView, PingResult, PortRun, PortTargets, ProbeOutput, ProbeRun,
    ProbeTargets, PublishedPort, ServiceEntry, ServiceTarget, StandaloneContainer, TaskTarget,
    VipResult, parse_socket, peer_networks,
};
pub use proxies::{ForwardedRequests, ProxyFileQuery};
pub use quorum::{Quorum, VoteLoss, Voter};
pub use registry::{Manifest, PullFailure, RegistryError, TagError, TagList};
pub use relations::{Publisher, Relations};
pub use scheduling::{
    Balancer, CapacityLimit, Constraint, EvictionImpact, Hindrance, NoRestart, NodeLossImpact,
    OldTasks, Overlap, PlacementCapacity, Rebalancing, Slots, Stall, StartFirstConflict,
    blocked_replacement, constraint_key_and_value, is_eligible, is_safe_to_scale_down, may_run,
    no_restart_after_exit, occupied_slots, pin_constraint, placement_capacity, running_elsewhere,
    services_at_risk, services_at_risk_on, simulate_eviction, stalled_update, start_first_conflict,
    stopped_by_scaling, supports_platform, task_predating_previous_spec, unmet_constraint,
    unschedulable_task, violates_constraints, worst_node_loss,
};
pub use secret_detection::{SECRET_PLACEHOLDER, SpecSecrets, looks_secret};
pub use silence::{
    MAX_SILENCE_DURATION, MAX_SILENCE_FIELD_BYTES, SILENCE_LABEL, Silence, SilenceScope,
};
pub use site_checks::{RequestError, RequestResult, Response, SiteCheck, is_failure};
pub use site_status::{SITE_ENTRY, SiteEvent, SiteOutage, SiteState, SiteStatus, SiteTally};
pub use spec::{
    AUTO_ROLLBACK_ACTION, CurrentSpec, FieldDiff, ROLLBACK_ACTION, SpecStart, SpecVersion,
    TemplateParts, align_notation, changes, detect_identical_deploy, differences,
    endpoint_fingerprint, field_label, normalize_spec, same_field, same_spec, template_fingerprint,
    without_scale, without_temporary_changes,
};
pub use stays::{STRAY_WARNING_PERIOD, Stay};
pub use storage::{
    ImageInUse, NodeListings, StoredImage, StoredVolume, is_image_id, reference_key,
};
pub use store::{
    Absence, DataKind, DirtySet, PeerList, ServiceProgress, StackProgress, Store, SwarmHealth,
    Tally, TaskRef,
};
pub use stray::{Repin, Stray, idle_copies, listed_lineage, older_idle_copy};
pub use swarm::{InvalidUnlockKey, JoinRole, JoinTokens, SwarmSettings, UnlockKey};
pub use task_error::task_reason;
pub use time::{Since, Timestamp, describe_clock_skew};
pub use time_format::{Day, display_zone, use_system_zone, use_zone_on_this_thread};
pub use traffic::{AccessLog, LogPosition, OwnRequest, RequestGroup};
pub use transfer::{
    EngineSetup, ImageBuild, NodeSurvey, StaleCopy, Staleness, SurveyQuery, VolumeCopy, VolumeUser,
};
pub use unavailable::{StatePart, UnavailableParts};
pub use usage::{
    DiskTrend, HostUsage, MAX_SAMPLED_NODES, MAX_SAMPLED_TASKS, Measurement, Metric,
    SAMPLE_STALE_AFTER, Sample, SampleBatch, SampleError, SamplePace, SampleSource, SampleTarget,
    TaskUsage, USAGE_HISTORY_LEN, USAGE_HISTORY_STEP, UsageSamples, UsageTotal,
};
pub use versions::{
    VERSION_HEADINGS, VersionCell, VersionRow, majority_versions, version_matrix, version_widths,
};
pub use vitals::{
    Connections, LimitUsage, MountSpace, ReachedLimit, SocketTable, TaskVitals, VITALS_VALIDITY,
    Vitals,
};
pub use wiring::{
    Affected, ContainerWiring, Dependency, Effect, Entrance, EntryPoint, Fault, FaultKind,
    FaultStage, HostReference, LabelError, ListenFault, LoggedHost, Logging, MAX_PROXY_FILE_BYTES,
    MAX_PROXY_FILES, MiddlewareError, NetworkFacts, Origin, PROBE_LABEL, Probe, Protocol, Proxy,
    ProxyFiles, Request, Resolution, Route, RouteFault, RouteSource, RouteState, RouteStatus,
    Router, RuleError, Site, SiteEntry, SocketCheck, SocketQuery, StandaloneProxy, Topology,
    Wiring, find_config_references, listen_fault, traefik_name,
};
