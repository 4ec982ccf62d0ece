//! The default locations of the config file, the themes and the state directory.

use std::path::{Path, PathBuf};

use directories::{BaseDirs, ProjectDirs};

const CONFIG_FILE: &str = "config.toml";
const THEMES_DIR: &str = "themes";

fn platform_dirs() -> Option<ProjectDirs> {
    ProjectDirs::from("", "", "skep")
}

/// Returns the directories that may hold the user's settings, in order of precedence.
///
/// The last one is `$XDG_CONFIG_HOME/skep` or `~/.config/skep`. On macOS, it is preceded by
/// `~/Library/Application Support/skep`.
fn config_dirs() -> Vec<PathBuf> {
    let xdg_home =
        xdg_home("XDG_CONFIG_HOME").or_else(|| Some(BaseDirs::new()?.home_dir().join(".config")));
    let platform = platform_dirs().map(|dirs| dirs.config_dir().to_owned());
    let mut dirs: Vec<_> = platform.into_iter().chain(xdg_home.map(|d| d.join("skep"))).collect();
    dirs.dedup();
    dirs
}

/// Returns `name` in the first directory where it exists, or else in the last directory.
fn locate(dirs: &[PathBuf], name: &str) -> Option<PathBuf> {
    let mut candidates = dirs.iter().map(|dir| dir.join(name));
    candidates.clone().find(|path| path.exists()).or_else(|| candidates.next_back())
}

/// Returns an existing `name` that [`locate`] passes over in favor of a different file.
fn shadowed(dirs: &[PathBuf], name: &str) -> Option<PathBuf> {
    let used = locate(dirs, name)?.canonicalize().ok()?;
    let is_other_file = |path: &PathBuf| path.canonicalize().is_ok_and(|real| real != used);
    dirs.iter().map(|dir| dir.join(name)).find(is_other_file)
}

/// Returns the path of the config file, which is usually `~/.config/skep/config.toml`.
pub fn default_path() -> Option<PathBuf> {
    locate(&config_dirs(), CONFIG_FILE)
}

/// Returns a config file that is not read because [`default_path`] takes precedence.
pub fn shadowed_path() -> Option<PathBuf> {
    shadowed(&config_dirs(), CONFIG_FILE)
}

/// Returns the directory for user themes.
pub fn themes_dir() -> Option<PathBuf> {
    locate(&config_dirs(), THEMES_DIR)
}

/// Returns the directory that holds the log and the audit file.
pub fn state_dir() -> PathBuf {
    let in_home = |dirs: ProjectDirs| match dirs.state_dir() {
        Some(dir) => dir.to_owned(),
        None => macos_state_dir(dirs.data_local_dir(), xdg_home("XDG_STATE_HOME")),
    };
    platform_dirs().map_or_else(|| std::env::temp_dir().join("skep"), in_home)
}

/// Follows `XDG_STATE_HOME`, unless the platform's directory already holds a history.
fn macos_state_dir(platform: &Path, xdg_home: Option<PathBuf>) -> PathBuf {
    let has_history = ["timeline", "audit.jsonl"].iter().any(|name| platform.join(name).exists());
    xdg_home.filter(|_| !has_history).map_or_else(|| platform.to_owned(), |home| home.join("skep"))
}

fn xdg_home(variable: &str) -> Option<PathBuf> {
    std::env::var_os(variable).map(PathBuf::from).filter(|path| path.is_absolute())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn state_on_macos_follows_xdg_unless_a_history_exists() {
        let platform = tempfile::tempdir().unwrap();
        let platform = platform.path();
        let xdg = Some(PathBuf::from("/state"));
        assert_eq!(macos_state_dir(platform, None), platform);
        assert_eq!(macos_state_dir(platform, xdg.clone()), Path::new("/state/skep"));
        fs::write(platform.join("audit.jsonl"), "").unwrap();
        assert_eq!(macos_state_dir(platform, xdg), platform);
    }

    #[test]
    fn config_is_found_in_either_directory_and_a_second_file_is_reported() {
        let home = tempfile::tempdir().unwrap();
        let dirs = ["Library", ".config"].map(|name| home.path().join(name));
        dirs.iter().for_each(|dir| fs::create_dir(dir).unwrap());
        let [platform, xdg] = dirs.each_ref().map(|dir| dir.join(CONFIG_FILE));
        let found = || (locate(&dirs, CONFIG_FILE).unwrap(), shadowed(&dirs, CONFIG_FILE));

        assert_eq!(found(), (xdg.clone(), None));
        fs::write(&xdg, "").unwrap();
        assert_eq!(found(), (xdg.clone(), None));
        fs::write(&platform, "").unwrap();
        assert_eq!(found(), (platform.clone(), Some(xdg.clone())));
        fs::remove_file(&xdg).unwrap();
        assert_eq!(found(), (platform.clone(), None));
        std::os::unix::fs::symlink(&platform, &xdg).unwrap();
        assert_eq!(found(), (platform, None));
    }
}
