//! Directs suggested commands to a cluster.

/// The options that direct suggested commands to a cluster. Empty options select the local socket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CommandTarget {
    /// The options for skep, which tries all managers.
    pub skep: String,
    /// Each manager's endpoint, with the options for the Docker CLI.
    pub docker: Vec<(String, String)>,
}

impl CommandTarget {
    /// Adds the options to `command`. The Docker CLI uses the `connected` manager, because another
    /// one may be the subject of the alert.
    pub fn add_options(&self, command: &mut String, connected: Option<&str>) {
        let manager = self.docker.iter().find(|(endpoint, _)| Some(endpoint.as_str()) == connected);
        let docker = manager.or(self.docker.first()).map_or("", |(_, options)| options);
        let Some((program, arguments)) = command.split_once(' ') else { return };
        let options = if program == "docker" { docker } else { &self.skep };
        if !options.is_empty() {
            *command = format!("{program} {options} {arguments}");
        }
    }
}
