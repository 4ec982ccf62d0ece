//! Maps keys to actions in each context, combining the defaults with the user's overrides.

use std::collections::HashMap;

use crossterm::event::KeyEvent;
use skep_cluster::Subject;

use crate::actions::{
    ACTIONS, Action, ActionKind, KeyContext, action,
    chord::Chord,
    presets::{PRESETS, Preset},
    table::VIEWS,
    views::View,
};

/// The config section that applies to every context. `[keys.global]` is equivalent to `[keys]`.
pub const GLOBAL: &str = "global";

/// A key binding override from the config file.
#[derive(Clone, Copy, Debug)]
pub struct KeyOverride<'a> {
    /// The context to override, or `None` for all of the action's contexts.
    pub context: Option<&'a str>,
    /// The action ID.
    pub action: &'a str,
    /// The keys that replace the action's defaults.
    pub keys: &'a [String],
}

/// An error in the key binding configuration.
#[derive(Debug, PartialEq, Eq)]
pub struct KeymapError {
    /// Index of the invalid override, or `None` if the preset is invalid.
    pub change: Option<usize>,
    pub message: String,
}

/// The priority of a binding. When two bindings share a key, the higher priority wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Priority {
    /// A default key, or a key of a preset.
    Default,
    /// A key that the user has set. A conflict between two of these is an error.
    User,
    /// A binding that cannot be changed.
    Fixed,
}

/// The keys bound to one action in one context.
#[derive(Clone, Debug)]
struct Binding {
    act: ActionKind,
    context: KeyContext,
    keys: Vec<Chord>,
    /// Index of the override that set these keys, if any.
    change: Option<usize>,
}

impl Binding {
    /// Returns the default binding of `action` in `context`.
    fn default_for(action: &Action, context: KeyContext) -> Self {
        let keys = action.keys_in(context).iter().filter_map(|key| Chord::parse(key)).collect();
        Self { act: action.kind, context, keys, change: None }
    }

    fn has(&self, key: Chord) -> bool {
        self.keys.contains(&key)
    }

    fn priority(&self) -> Priority {
        if self.change.is_some() {
            Priority::User
        } else if action(self.act).fixed.contains(&self.context) {
            Priority::Fixed
        } else {
            Priority::Default
        }
    }

    /// Returns true if the user would be stuck without a key for this binding.
    fn is_essential(&self) -> bool {
        matches!(self.act, ActionKind::Quit | ActionKind::Back | ActionKind::Palette)
    }
}

/// The resolved key bindings for all contexts.
#[derive(Clone, Debug)]
pub struct Keymap {
    bindings: Vec<Binding>,
    actions_by_key: HashMap<(KeyContext, Chord), ActionKind>,
    /// See [`Preset::task_shell_key`].
    task_shell_key: Option<Chord>,
    /// The keymap that applies while a task or container is selected, if it differs.
    on_tasks: Option<Box<Self>>,
    /// The keymaps of the views in which a plugin has taken a default key.
    in_views: Vec<(View, Self)>,
}

impl Default for Keymap {
    fn default() -> Self {
        let all =
            ACTIONS.iter().flat_map(|a| a.contexts.iter().map(|c| Binding::default_for(a, *c)));
        Self::from_bindings(all.collect())
    }
}

impl Keymap {
    fn from_bindings(bindings: Vec<Binding>) -> Self {
        let mut map = Self {
            bindings,
            actions_by_key: HashMap::new(),
            task_shell_key: None,
            on_tasks: None,
            in_views: Vec::new(),
        };
        map.rebuild_index();
        map
    }

    /// Builds a keymap from a preset and overrides. An override replaces all of an action's keys.
    ///
    /// # Errors
    /// Fails on the first unknown preset, action, context or key, or on a conflicting binding.
    pub fn new(preset: Option<&str>, changes: &[KeyOverride<'_>]) -> Result<Self, KeymapError> {
        let mut map = Self::default();
        if let Some(name) = preset {
            let Some(preset) = PRESETS.iter().find(|preset| preset.name == name) else {
                let names: Vec<&str> = PRESETS.iter().map(|preset| preset.name).collect();
                let message = format!("unknown preset '{name}' (available: {})", names.join(", "));
                return Err(KeymapError { change: None, message });
            };
            map.apply_preset(preset);
        }
        // Apply context-specific overrides last so that they take precedence over global ones.
        let is_context_specific =
            |change: &KeyOverride<'_>| change.context.is_some_and(|c| c != GLOBAL);
        for context_specific in [false, true] {
            for (index, change) in changes.iter().enumerate() {
                if is_context_specific(change) == context_specific {
                    map.apply_override(index, change)
                        .map_err(|message| KeymapError { change: Some(index), message })?;
                }
            }
        }
        map.resolve_conflicts()?;
        map.check_essential_keys()?;
        map.rebuild_index();
        Ok(map)
    }

    fn apply_preset(&mut self, preset: &Preset) {
        for (act, contexts, keys) in preset.bindings {
            let keys: Vec<Chord> = keys.iter().filter_map(|key| Chord::parse(key)).collect();
            let is_affected = |binding: &&mut Binding| {
                contexts.contains(&binding.context)
                    && action(*act).contexts.contains(&binding.context)
            };
            for binding in self.bindings.iter_mut().filter(is_affected) {
                if binding.act == *act {
                    binding.keys.clone_from(&keys);
                } else {
                    binding.keys.retain(|key| !keys.contains(key));
                }
            }
        }
        self.task_shell_key = preset.task_shell_key.and_then(Chord::parse);
    }

    /// Frees `key` for a plugin in `view`, which has `context`. Like any of the user's bindings, a
    /// plugin takes precedence over a default key.
    ///
    /// # Errors
    /// Returns the action that keeps the key.
    pub(crate) fn release(
        &mut self,
        key: Chord,
        view: View,
        context: KeyContext,
    ) -> Result<(), ActionKind> {
        let mut map = Self { in_views: Vec::new(), ..self.for_view(view).clone() };
        let owner = map.bindings.iter_mut().find(|b| b.context == context && b.has(key));
        let Some(owner) = owner else { return Ok(()) };
        let is_last_essential_key = owner.is_essential() && owner.keys.len() == 1;
        if owner.priority() > Priority::Default || is_last_essential_key {
            return Err(owner.act);
        }

        owner.keys.retain(|bound| *bound != key);
        map.rebuild_index();
        self.in_views.retain(|(other, _)| *other != view);
        self.in_views.push((view, map));
        Ok(())
    }

    /// Returns the keymap that applies while `view` has the focus.
    pub(crate) fn for_view(&self, view: View) -> &Self {
        self.in_views.iter().find(|(other, _)| *other == view).map_or(self, |(_, map)| map)
    }

    fn apply_override(&mut self, index: usize, change: &KeyOverride<'_>) -> Result<(), String> {
        let id = change.action;
        let action = ACTIONS
            .iter()
            .find(|a| a.id == id)
            .ok_or_else(|| format!("unknown action '{id}' (run 'skep help keys' for a list)"))?;
        let mut chords = Vec::new();
        for key in change.keys {
            chords.push(Chord::parse(key).ok_or_else(|| {
                format!("invalid key '{key}' (examples: s, G, Ctrl-x, Alt-l, F5, Space, PgDn)")
            })?);
        }
        let only_context = match change.context.filter(|c| *c != GLOBAL) {
            None => None,
            Some(name) => Some(parse_context(name, action)?),
        };
        // An action with one context gets the same errors as in the section of that context.
        let only_context = match action.contexts {
            [only] if only_context.is_none() && change.keys != action.keys => {
                Some(parse_context(only.id(), action)?)
            }
            _ => only_context,
        };

        for binding in &mut self.bindings {
            let context = binding.context;
            if binding.act != action.kind
                || only_context.is_some_and(|only_context| only_context != context)
            {
                continue;
            }
            if only_context.is_some() {
                check_keys_are_free(&chords, id, context)?;
            }

            // A binding for all contexts leaves out those in which it can't apply.
            let is_typed = context.is_text_input() && chords.iter().any(|key| key.is_text());
            if action.fixed.contains(&context) || is_typed {
                continue;
            }
            binding.keys.clone_from(&chords);
            binding.change = Some(index);
        }
        Ok(())
    }

    /// Resolves key conflicts in favor of the higher priority. Fails if the priorities are equal.
    fn resolve_conflicts(&mut self) -> Result<(), KeymapError> {
        let mut priorities: HashMap<(KeyContext, Chord), Priority> = HashMap::new();
        for binding in &self.bindings {
            let priority = binding.priority();
            for key in &binding.keys {
                let best = priorities.entry((binding.context, *key)).or_insert(priority);
                *best = priority.max(*best);
            }
        }

        for binding in &mut self.bindings {
            let context = binding.context;
            let priority = binding.priority();
            binding.keys.retain(|key| priorities[&(context, *key)] == priority);
        }

        let mut owners = HashMap::new();
        for binding in &self.bindings {
            for key in &binding.keys {
                let owner = owners.insert((binding.context, *key), binding);
                let Some(other) = owner.filter(|other| other.act != binding.act) else { continue };
                // The error belongs to the later of the two overrides.
                let (changed, existing) = if binding.change >= other.change {
                    (binding, other)
                } else {
                    (other, binding)
                };
                let id = action(existing.act).id;
                let location = changed.context.location_phrase();
                return Err(KeymapError {
                    change: changed.change,
                    message: format!(
                        "{key} is bound to both {} and {id} {location} (rebind {id}, or unbind it \
                         with {id} = [])",
                        action(changed.act).id
                    ),
                });
            }
        }
        Ok(())
    }

    /// Ensures that quit, back and the palette are always bound, so that the user cannot get stuck.
    fn check_essential_keys(&self) -> Result<(), KeymapError> {
        let Some(unbound) = self.bindings.iter().find(|b| b.is_essential() && b.keys.is_empty())
        else {
            return Ok(());
        };

        let essential = action(unbound.act);
        let defaults = Binding::default_for(essential, unbound.context);
        let has_taken_key = |other: &&Binding| {
            other.context == unbound.context && other.keys.iter().any(|key| defaults.has(*key))
        };
        let taken_by = self.bindings.iter().find(has_taken_key).and_then(|other| other.change);
        Err(KeymapError {
            change: unbound.change.or(taken_by),
            message: format!("{} needs a key {}", essential.id, unbound.context.location_phrase()),
        })
    }

    fn rebuild_index(&mut self) {
        let keys = |b: &Binding| {
            let act = b.act;
            let context = b.context;
            b.keys.iter().map(move |key| ((context, *key), act)).collect::<Vec<_>>()
        };
        self.actions_by_key = self.bindings.iter().flat_map(keys).collect();
        self.on_tasks = self.task_shell_key.map(|key| Box::new(self.with_shell_key(key)));
    }

    /// Returns a keymap in which `key` opens a shell instead of scaling, unless the user has
    /// rebound one of those actions.
    fn with_shell_key(&self, key: Chord) -> Self {
        let mut bindings = self.bindings.clone();
        for context in [KeyContext::Table, KeyContext::Page] {
            let find = |act: ActionKind| {
                let is_match = |b: &Binding| b.act == act && b.context == context;
                self.bindings.iter().position(|b| is_match(b) && b.change.is_none())
            };
            if let (Some(scale), Some(shell)) = (find(ActionKind::Scale), find(ActionKind::Shell))
                && bindings[scale].has(key)
            {
                bindings[scale].keys.retain(|other| *other != key);
                bindings[shell].keys.insert(0, key);
            }
        }
        Self::from_bindings(bindings)
    }

    /// Returns the keymap that applies while `subject` is selected.
    pub(crate) fn for_subject(&self, subject: Option<&Subject>) -> &Self {
        match (subject, &self.on_tasks) {
            (Some(Subject::Task(..) | Subject::Container(..)), Some(on_tasks)) => on_tasks,
            _ => self,
        }
    }

    /// Parses a key name such as `Ctrl-x` into the event that the terminal would send.
    pub fn parse_key(key_name: &str) -> Option<KeyEvent> {
        Some(Chord::parse(key_name)?.to_event())
    }

    /// Returns the action bound to `key` in `context`.
    pub fn lookup(&self, context: KeyContext, key: &KeyEvent) -> Option<&'static Action> {
        // Shift is ignored because the character's case already reflects it.
        self.actions_by_key.get(&(context, Chord::from_event(key))).map(|act| action(*act))
    }

    /// Returns the action bound to `key` in any view. Used to explain keys that are unbound here.
    pub(crate) fn lookup_in_any_view(&self, key: &KeyEvent) -> Option<&'static Action> {
        VIEWS.iter().find_map(|context| self.lookup(*context, key))
    }

    /// Returns the name of the first key bound to `act` in `context`.
    pub fn first_key(&self, act: ActionKind, context: KeyContext) -> Option<String> {
        self.chords(act, context).next().map(|key| key.to_string())
    }

    /// Returns the keys bound to `action` in `context`, or its palette command if there are none.
    pub fn keys_or_command(&self, action: &Action, context: KeyContext) -> String {
        let keys = self.keys(action.kind, context);
        if keys.is_empty() { format!(":{}", action.id) } else { keys }
    }

    /// Returns the keys bound to `act` in `context`, separated by spaces.
    pub fn keys(&self, act: ActionKind, context: KeyContext) -> String {
        let keys: Vec<String> = self.chords(act, context).map(|key| key.to_string()).collect();
        keys.join(" ")
    }

    fn chords(&self, act: ActionKind, context: KeyContext) -> impl Iterator<Item = Chord> {
        let binding = self.bindings.iter().find(|b| b.act == act && b.context == context);
        binding.into_iter().flat_map(|binding| &binding.keys).copied()
    }
}

/// Checks that none of `keys` is used for typing or is reserved in `context`.
fn check_keys_are_free(keys: &[Chord], id: &str, context: KeyContext) -> Result<(), String> {
    let location = context.location_phrase();
    for key in keys {
        if context.is_text_input() && key.is_text() {
            return Err(format!(
                "{key} is used for typing {location} (use a key such as Ctrl-x, Alt-x or F5)"
            ));
        }
        if let Some(other) = reserved_action(context, *key) {
            return Err(format!(
                "cannot bind {key} to {id} {location}: the key is reserved for {}",
                other.id
            ));
        }
    }
    Ok(())
}

/// Returns the action for which `key` is reserved in `context`, if any.
fn reserved_action(context: KeyContext, key: Chord) -> Option<&'static Action> {
    let reserved = ACTIONS.iter().filter(|a| a.fixed.contains(&context));
    reserved.into_iter().find(|a| Binding::default_for(a, context).has(key))
}

/// Looks up a context by name and checks that `action` can be rebound in it.
fn parse_context(name: &str, action: &Action) -> Result<KeyContext, String> {
    let ids = |contexts: &[KeyContext]| {
        let ids: Vec<&str> = contexts.iter().map(|c| c.id()).collect();
        ids.join(", ")
    };
    let found = KeyContext::ALL.into_iter().find(|c| c.id() == name).ok_or_else(|| {
        format!("unknown context '{name}' (available: {GLOBAL}, {})", ids(&KeyContext::ALL))
    })?;
    if !action.contexts.contains(&found) {
        let valid_contexts = ids(action.contexts);
        return Err(format!(
            "{} is not available {} (valid contexts: {valid_contexts})",
            action.id,
            found.location_phrase()
        ));
    }
    if action.fixed.contains(&found) {
        return Err(format!("{} cannot be rebound {}", action.id, found.location_phrase()));
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use crossterm::event::{KeyCode, KeyModifiers};

    use super::*;

    /// Builds a keymap from pairs of an action (`id` or `context.id`) and its keys.
    fn keymap_with(changes: &[(&str, &[&str])]) -> Result<Keymap, KeymapError> {
        let keys: Vec<Vec<String>> = changes
            .iter()
            .map(|(_, keys)| keys.iter().map(ToString::to_string).collect())
            .collect();
        let changes: Vec<KeyOverride<'_>> = changes
            .iter()
            .zip(&keys)
            .map(|((name, _), keys)| {
                let (context, action) = match name.split_once('.') {
                    Some((context, id)) => (Some(context), id),
                    None => (None, *name),
                };
                KeyOverride { context, action, keys }
            })
            .collect();
        Keymap::new(None, &changes)
    }

    fn press(map: &Keymap, context: KeyContext, key_name: &str) -> Option<ActionKind> {
        map.lookup(context, &Keymap::parse_key(key_name).unwrap()).map(|a| a.kind)
    }

    #[test]
    fn modifiers_distinguish_keys() {
        let map = Keymap::default();
        let of = |code, modifiers| {
            map.lookup(KeyContext::Table, &KeyEvent::new(code, modifiers)).map(|a| a.kind)
        };
        let none = KeyModifiers::NONE;
        assert_eq!(of(KeyCode::Char('d'), none), Some(ActionKind::Describe));
        assert_eq!(of(KeyCode::Char('d'), KeyModifiers::CONTROL), Some(ActionKind::HalfDown));
        assert_eq!(of(KeyCode::Char('G'), KeyModifiers::SHIFT), Some(ActionKind::Bottom));
        assert_eq!(of(KeyCode::BackTab, KeyModifiers::SHIFT), Some(ActionKind::PreviousPane));
        assert_eq!(of(KeyCode::Char('c'), KeyModifiers::CONTROL), Some(ActionKind::Quit));
        assert_eq!(of(KeyCode::Char('d'), KeyModifiers::ALT), None);
    }

    #[test]
    fn same_key_maps_to_different_actions_by_context() {
        let map = Keymap::default();
        for (key, in_table, in_log) in [
            ("f", ActionKind::Force, Some(ActionKind::PageDown)),
            ("b", ActionKind::BlastRadius, Some(ActionKind::PageUp)),
            ("d", ActionKind::Describe, Some(ActionKind::HalfDown)),
            ("u", ActionKind::Update, Some(ActionKind::HalfUp)),
            ("t", ActionKind::Labels, Some(ActionKind::CycleTimestamps)),
            ("e", ActionKind::Edit, Some(ActionKind::NextError)),
            ("D", ActionKind::Drain, None),
            ("G", ActionKind::Bottom, Some(ActionKind::Bottom)),
        ] {
            assert_eq!(press(&map, KeyContext::Table, key), Some(in_table), "{key}");
            assert_eq!(press(&map, KeyContext::Log, key), in_log, "{key}");
        }
        assert_eq!(press(&map, KeyContext::Log, "F"), Some(ActionKind::Bottom));
        assert_eq!(press(&map, KeyContext::Plan, "y"), Some(ActionKind::Apply));
        assert_eq!(press(&map, KeyContext::Page, "q"), Some(ActionKind::Back));
    }

    #[test]
    fn default_keys_round_trip_through_parse_and_display() {
        let map = Keymap::default();
        for action in ACTIONS.iter() {
            for context in action.contexts {
                let keys = action.keys_in(*context);
                for key in keys {
                    assert_eq!(Chord::parse(key).map(|c| c.to_string()).as_deref(), Some(*key));
                }
                assert_eq!(map.chords(action.kind, *context).count(), keys.len(), "{}", action.id);
            }
        }
    }

    #[test]
    fn override_replaces_default_keys() {
        let map = keymap_with(&[("scale", &["F5", "Alt-s"]), ("dismiss", &["s"])]).unwrap();
        for context in [KeyContext::Table, KeyContext::Problems, KeyContext::Page] {
            assert_eq!(press(&map, context, "F5"), Some(ActionKind::Scale));
            assert_eq!(press(&map, context, "Alt-s"), Some(ActionKind::Scale));
        }
        assert_eq!(press(&map, KeyContext::Table, "s"), Some(ActionKind::Dismiss));
        assert_eq!(press(&map, KeyContext::Table, "x"), None);
        assert_eq!(map.keys_or_command(action(ActionKind::Scale), KeyContext::Table), "F5 Alt-s");
        let map = keymap_with(&[("restart", &[])]).unwrap();
        assert_eq!(map.keys_or_command(action(ActionKind::Force), KeyContext::Table), ":restart");
    }

    #[test]
    fn context_override_affects_only_that_context() {
        let map = keymap_with(&[("log.wrap", &["F2"]), ("log.pause", &[]), ("log.times", &["p"])])
            .unwrap();
        assert_eq!(press(&map, KeyContext::Log, "F2"), Some(ActionKind::Wrap));
        assert_eq!(press(&map, KeyContext::Log, "p"), Some(ActionKind::CycleTimestamps));
        assert_eq!(
            press(&map, KeyContext::Table, "p"),
            Some(ActionKind::Pause),
            "tables should be unaffected"
        );
        // A context-specific override beats a global one, regardless of their order.
        let map = keymap_with(&[("log.down", &["J"]), ("down", &["F3"]), ("global.up", &["F4"])])
            .unwrap();
        assert_eq!(press(&map, KeyContext::Log, "J"), Some(ActionKind::Down));
        assert_eq!(press(&map, KeyContext::Log, "F3"), None);
        assert_eq!(press(&map, KeyContext::Events, "F3"), Some(ActionKind::Down));
        assert_eq!(press(&map, KeyContext::Plan, "F4"), Some(ActionKind::Up));
    }

    #[test]
    fn user_binding_wins_over_any_default() {
        let map = keymap_with(&[("scale", &["u"]), ("log.wrap", &["p"])]).unwrap();
        assert_eq!(press(&map, KeyContext::Table, "u"), Some(ActionKind::Scale));
        assert_eq!(map.keys_or_command(action(ActionKind::Update), KeyContext::Table), ":update");
        assert_eq!(press(&map, KeyContext::Log, "p"), Some(ActionKind::Wrap));
        assert_eq!(press(&map, KeyContext::Table, "p"), Some(ActionKind::Pause));

        let map = keymap_with(&[
            ("pause", &["f"]),
            ("restart", &[]),
            ("drain", &["t"]),
            ("times", &["F2"]),
        ]);
        let map = map.unwrap();
        assert_eq!(press(&map, KeyContext::Log, "f"), Some(ActionKind::Pause));
        assert_eq!(press(&map, KeyContext::Log, "PgDn"), Some(ActionKind::PageDown));
        assert_eq!(press(&map, KeyContext::Table, "t"), Some(ActionKind::Drain));
        assert_eq!(map.keys_or_command(action(ActionKind::Labels), KeyContext::Table), ":labels");
        let map = keymap_with(&[("labels", &["Ctrl-l"])]).unwrap();
        assert_eq!(press(&map, KeyContext::Table, "Ctrl-l"), Some(ActionKind::Labels));
        assert_eq!(press(&map, KeyContext::Log, "Ctrl-l"), Some(ActionKind::Redraw));
    }

    /// In a plan, `y` always applies and Esc always cancels. In a prompt, letters are always text.
    #[test]
    fn reserved_keys_cannot_be_rebound() {
        let map =
            keymap_with(&[("down", &["y", "Esc"]), ("yaml", &[]), ("back", &["F9"])]).unwrap();
        assert_eq!(press(&map, KeyContext::Plan, "y"), Some(ActionKind::Apply));
        assert_eq!(press(&map, KeyContext::Plan, "Esc"), Some(ActionKind::Back));
        assert_eq!(press(&map, KeyContext::Table, "y"), Some(ActionKind::Down));
        assert_eq!(press(&map, KeyContext::Table, "F9"), Some(ActionKind::Back));
        let map = keymap_with(&[("edit", &["E"])]).unwrap();
        assert_eq!(press(&map, KeyContext::Table, "E"), Some(ActionKind::Edit));
        assert_eq!(press(&map, KeyContext::Prompt, "E"), None);
        assert_eq!(press(&map, KeyContext::Prompt, "Ctrl-e"), Some(ActionKind::Edit));
    }

    #[test]
    fn invalid_overrides_report_descriptive_errors() {
        let error = |changes: &[(&str, &[&str])]| keymap_with(changes).unwrap_err();
        let conflict = error(&[("update", &["u"]), ("scale", &["u"])]);
        assert_eq!(conflict.change, Some(1));
        assert!(
            conflict.message.contains("u is bound to both scale and update in a table"),
            "{}",
            conflict.message
        );
        let conflict = error(&[("scale", &["s"]), ("quit", &["s"])]);
        assert!(conflict.message.contains("quit and scale"), "{}", conflict.message);
        let conflict = error(&[("pause", &["p"]), ("log.wrap", &["p"])]);
        assert!(conflict.message.contains("both wrap and pause in a log"), "{}", conflict.message);
        let conflict = error(&[("log.wrap", &["F6"]), ("log.times", &["F6"])]);
        assert!(
            conflict.message.contains("times and wrap") && conflict.change == Some(1),
            "{}",
            conflict.message
        );
        for (changes, expected) in [
            (("scael", "u"), "unknown action 'scael' (run 'skep help keys'"),
            (("force", "u"), "unknown action 'force'"),
            (("scale", "Esc"), "back needs a key in a table"),
            (("scale", ":"), "palette needs a key in a table"),
            (("canary", "y"), "cannot bind y to canary in a plan"),
            (("show-plan", "a"), "a is used for typing in the editor"),
            (("scale", "Hyper-x"), "invalid key 'Hyper-x'"),
            (("lgo.scale", "u"), "unknown context 'lgo' (available: global, table, "),
            (("log.restart", "F2"), "restart is not available in a log (valid contexts: table, "),
            (("wall.drain", "F2"), "drain is not available on the wall"),
            (("plan.apply", "F2"), "apply cannot be rebound in a plan"),
            (("editor.show-plan", "s"), "s is used for typing in the editor"),
            (("plan.down", "y"), "cannot bind y to down in a plan: the key is reserved for apply"),
        ] {
            let error = error(&[(changes.0, &[changes.1])]);
            assert!(
                error.message.contains(expected) && error.change == Some(0),
                "{}",
                error.message
            );
        }
        assert!(error(&[("quit", &[])]).message.contains("quit needs a key"));
        assert!(error(&[("log.quit", &[])]).message.contains("quit needs a key in a log"));
        assert!(Keymap::new(Some("default"), &[]).is_ok());
        let error = Keymap::new(Some("vim"), &[]).unwrap_err();
        assert_eq!(
            (error.change, &*error.message),
            (None, "unknown preset 'vim' (available: default, k9s)")
        );
    }
}
