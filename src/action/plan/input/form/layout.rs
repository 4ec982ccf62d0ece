//! The sections and rows of the service form. The field table provides their types.

use skep_cluster::{spec::Field, usage::Metric};

pub(super) const NAME: &str = "Name";
pub(super) const IMAGE: &str = "TaskTemplate.ContainerSpec.Image";
pub(super) const MODE: &str = "Mode";
pub(super) const HEALTH_TEST: &str = "TaskTemplate.ContainerSpec.Healthcheck.Test";
pub(super) const CONSTRAINTS: &str = "TaskTemplate.Placement.Constraints";
const MEMORY_LIMIT: &str = "TaskTemplate.Resources.Limits.MemoryBytes";
const CPU_LIMIT: &str = "TaskTemplate.Resources.Limits.NanoCPUs";

/// A single value or a list that the form can edit.
#[derive(Debug, PartialEq, Eq)]
pub struct Setting {
    pub label: &'static str,
    /// The path in the field table.
    pub path: &'static str,
    /// Describes the notation.
    pub hint: &'static str,
}

impl Setting {
    pub(super) fn field(&self) -> &'static Field {
        Field::at(self.path)
    }

    /// Returns the metric that this setting limits, if any.
    pub fn limited_metric(&self) -> Option<Metric> {
        match self.path {
            MEMORY_LIMIT => Some(Metric::Memory),
            CPU_LIMIT => Some(Metric::Cpu),
            _ => None,
        }
    }

    /// Returns true if the setting is offered only for a new service.
    pub(super) fn is_for_new_service(&self) -> bool {
        [NAME, MODE].contains(&self.path)
    }
}

/// One page of the form.
#[derive(Debug)]
pub struct FormSection {
    pub title: &'static str,
    pub(super) settings: &'static [Setting],
}

/// A line of input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FormRow {
    /// A single value.
    Value(&'static Setting),
    /// The element of a list at this index.
    Entry(&'static Setting, usize),
    /// The line that adds an element to a list.
    New(&'static Setting),
}

impl FormRow {
    pub fn setting(self) -> &'static Setting {
        let (Self::Value(setting) | Self::Entry(setting, _) | Self::New(setting)) = self;
        setting
    }
}

const fn setting(label: &'static str, path: &'static str, hint: &'static str) -> Setting {
    Setting { label, path, hint }
}

const fn section(title: &'static str, settings: &'static [Setting]) -> FormSection {
    FormSection { title, settings }
}

const SIZE: &str = "A size, such as 128M or 1.5G. Leave it empty for none.";
const CPUS: &str = "A number of CPUs, such as 0.5. Leave it empty for none.";
const FILE: &str = "NAME, NAME:TARGET, or source=NAME,target=FILE,uid=0,gid=0,mode=0440";

/// The sections in order. The most common changes come first, so that they take the fewest keys.
#[rustfmt::skip]
pub static FORM_SECTIONS: [FormSection; 12] = [
    section("Service", &[
        setting("name", NAME, "Letters, digits, - and _"),
        setting("image", IMAGE, "An image, such as nginx:1.27"),
        setting("replicas", MODE, "A number, or global for one task on each node"),
        setting("command", "TaskTemplate.ContainerSpec.Args", "Arguments, quoted as in a shell. \
            Leave it empty for the image's command."),
    ]),
    section("Environment", &[setting("variable", "TaskTemplate.ContainerSpec.Env", "KEY=value. \
        This replaces a variable with the same key.")]),
    section("Ports", &[setting("port", "EndpointSpec.Ports", "8080:80, 9000:53/udp, or \
        mode=host,published=8080,target=80")]),
    section("Resources", &[
        setting("memory limit", MEMORY_LIMIT, SIZE),
        setting("CPU limit", CPU_LIMIT, CPUS),
        setting("memory reservation", "TaskTemplate.Resources.Reservations.MemoryBytes", SIZE),
        setting("CPU reservation", "TaskTemplate.Resources.Reservations.NanoCPUs", CPUS),
    ]),
    section("Secrets", &[setting("secret", "TaskTemplate.ContainerSpec.Secrets", FILE)]),
    section("Configs", &[setting("config", "TaskTemplate.ContainerSpec.Configs", FILE)]),
    section("Networks", &[setting("network", "TaskTemplate.Networks", "NAME, or name=NAME,alias=ALIAS")]),
    section("Mounts", &[setting("mount", "TaskTemplate.ContainerSpec.Mounts", "VOLUME:/path, \
        /host/path:/path:ro, or type=tmpfs,dst=/tmp,tmpfs-size=64M")]),
    section("Constraints", &[setting("constraint", CONSTRAINTS, "KEY==VALUE or KEY!=VALUE, such as node.labels.zone==a")]),
    section("Labels", &[setting("label", "Labels", "KEY=value. These are the service's labels, not \
        those of its containers.")]),
    section("Health check", &[
        setting("test", HEALTH_TEST, "A shell command, CMD and arguments to run without a shell, \
            or none to disable the check. Leave it empty for the image's check."),
        setting("interval", "TaskTemplate.ContainerSpec.Healthcheck.Interval", "The time between \
            checks, such as 10s. Leave it empty for the image's setting or 30s."),
        setting("timeout", "TaskTemplate.ContainerSpec.Healthcheck.Timeout", "How long one check \
            may take. Leave it empty for the image's setting or 30s."),
        setting("retries", "TaskTemplate.ContainerSpec.Healthcheck.Retries", "The number of \
            failures in a row that make a task unhealthy. Leave it empty for the image's setting \
            or 3."),
        setting("start period", "TaskTemplate.ContainerSpec.Healthcheck.StartPeriod", "The time \
            after startup in which failures don't count, such as 1m"),
    ]),
    section("Update policy", &[
        setting("parallelism", "UpdateConfig.Parallelism", "The number of tasks to replace at a \
            time, or 0 for all at once"),
        setting("delay", "UpdateConfig.Delay", "The pause between two groups of tasks, such as 30s \
            or 1m30s"),
        setting("order", "UpdateConfig.Order", "stop-first or start-first"),
        setting("failure action", "UpdateConfig.FailureAction", "pause, continue or rollback"),
        setting("monitor", "UpdateConfig.Monitor", "How long each new task is monitored for \
            failure, such as 30s"),
        setting("max failure ratio", "UpdateConfig.MaxFailureRatio", "The share of tasks that may fail, from 0 to 1"),
    ]),
];
