//! Validates the plugins, aliases and columns of the config file against the UI.

use std::collections::BTreeMap;

use skep_config::{ConfigFile, Located, PluginConfig};

use crate::{
    actions::{
        action, aliases::Aliases, chord::Chord, keymap::Keymap, plugin::Plugin, views::View,
    },
    screen::registry::Screens,
    state::{column_layout::ColumnLayout, settings::Customization},
};

/// The line number of an invalid setting, and a message.
type LineError = (usize, String);

/// Resolves the customization in `file`, and removes the keys of plugins from `keymap`.
///
/// # Errors
/// Returns the line number and a message for the first invalid setting.
pub fn customize(file: &ConfigFile, keymap: &mut Keymap) -> Result<Customization, LineError> {
    let screens = Screens::new();
    let mut plugins = Vec::new();
    for config in &file.plugins {
        let plugin = resolve_plugin(config, &plugins, &screens, keymap)
            .map_err(|(line, reason)| (line, format!("plugin {}: {reason}", config.name.value)))?;
        plugins.push(plugin);
    }
    let mut columns = Vec::new();
    for (name, entries) in &file.columns {
        let layout = resolve_columns(name, entries, &screens)
            .map_err(|(line, reason)| (line, format!("columns.{name}: {reason}")))?;
        columns.push(layout);
    }
    Ok(Customization { plugins, aliases: resolve_aliases(&file.aliases)?, columns })
}

fn is_word(name: &str) -> bool {
    !name.is_empty() && !name.contains(|c: char| c.is_whitespace() || c.is_control())
}

fn view_names(views: impl Iterator<Item = View>) -> String {
    views.map(|view| view.kind().id).collect::<Vec<_>>().join(", ")
}

fn resolve_plugin(
    config: &PluginConfig,
    earlier: &[Plugin],
    screens: &Screens,
    keymap: &mut Keymap,
) -> Result<Plugin, LineError> {
    let name = &config.name;
    if !is_word(&name.value) {
        return Err((name.line, "the name must be a single word".into()));
    }
    if earlier.iter().any(|other| other.name() == name.value) {
        return Err((name.line, "another plugin has the same name".into()));
    }
    let views = resolve_views(&config.views)?;
    let Some(Located { value, line }) = &config.key else {
        return Ok(Plugin { config: config.clone(), key: None, views });
    };
    let key = Chord::parse(value).ok_or_else(|| {
        (*line, format!("invalid key '{value}' (examples: J, Ctrl-t, Alt-l, F5)"))
    })?;
    if Some(key) == Chord::parse("Ctrl-z") {
        return Err((*line, "Ctrl-z is reserved for suspending skep".into()));
    }
    for view in &views {
        let has_key = |other: &&Plugin| other.key == Some(key) && other.views.contains(view);
        if let Some(other) = earlier.iter().find(has_key) {
            return Err((*line, format!("{key} also runs {} in {}", other.name(), view.name())));
        }
        let context = screens.get(*view).context();
        keymap.release(key, *view, context).map_err(|owner| {
            let id = action(owner).id;
            let location = context.location_phrase();
            (*line, format!("{key} is bound to {id} {location} (use another key, or rebind {id})"))
        })?;
    }
    Ok(Plugin { config: config.clone(), key: Some(key), views })
}

/// Resolves a plugin's views. As in k9s, `all` stands for every list. The Overview can't be named,
/// because each of its panes counts as the view that it shows.
fn resolve_views(names: &[Located<String>]) -> Result<Vec<View>, LineError> {
    let nameable = || View::ALL.iter().copied().filter(|view| *view != View::Overview);
    let lists = || nameable().filter(|view| !matches!(view, View::Logs | View::Usage));
    let mut views = Vec::new();
    for Located { value, line } in names {
        match View::from_name(value) {
            Some(View::All) => views.extend(lists()),
            Some(View::Usage) => views.push(View::Services),
            Some(view) if view != View::Overview => views.push(view),
            _ => {
                let available = view_names(nameable());
                return Err((*line, format!("unknown view '{value}' (available: {available})")));
            }
        }
    }
    Ok(if names.is_empty() { lists().collect() } else { views })
}

fn resolve_aliases(aliases: &BTreeMap<String, Located<String>>) -> Result<Aliases, LineError> {
    let mut resolved = Aliases::default();
    for (name, Located { value, line }) in aliases {
        let command = value.trim().trim_start_matches(':');
        let reason = match command.split_whitespace().next() {
            _ if !is_word(name) => "the name must be a single word".to_owned(),
            None => "the command is empty".to_owned(),
            Some(verb) if aliases.contains_key(verb) => {
                format!("an alias can't refer to an alias, such as {verb}")
            }
            Some(_) => {
                resolved.0.insert(name.clone(), command.to_owned());
                continue;
            }
        };
        return Err((*line, format!("alias '{name}': {reason}")));
    }
    Ok(resolved)
}

fn resolve_columns(
    view_name: &str,
    entries: &Located<Vec<Located<String>>>,
    screens: &Screens,
) -> Result<(View, ColumnLayout), LineError> {
    let choices_of = |view: View| match view {
        View::Overview => None,
        view => screens.get(view).rows()?.column_choices(),
    };
    let found = View::from_name(view_name).and_then(|view| Some((view, choices_of(view)?)));
    let (view, choices) = found.ok_or_else(|| {
        let views = View::ALL.iter().copied().filter(|view| choices_of(*view).is_some());
        (entries.line, format!("columns can be chosen only for {}", view_names(views)))
    })?;
    if entries.value.is_empty() {
        return Err((entries.line, "list at least one column".into()));
    }
    let mut layout = Vec::from_iter(choices.status_column());
    for Located { value, line } in &entries.value {
        let name = match (view, value.as_str()) {
            (View::Usage, "service") => "name",
            (View::Usage, "tasks") => "replicas",
            (_, name) => name,
        };
        let column = choices.resolve(name).map_err(|reason| (*line, reason))?;
        if layout.contains(&column) {
            return Err((*line, format!("'{value}' is listed twice")));
        }
        layout.push(column);
    }
    Ok((view, layout.into()))
}
