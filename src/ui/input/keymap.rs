//! Maps keys to actions in each context, combining the defaults with the user's overrides.

use std::collections::HashMap;

use crossterm::event::KeyEvent;

use crate::ui::input::{
    actions::{ACTIONS, Act, Action, KeyContext, VIEWS, action, today},
    chord::Chord,
};

/// The names of the built-in keymaps.
pub const PRESETS: [&str; 1] = ["default"];

/// The config section that applies to every context. `[keys.global]` is equivalent to `[keys]`.
pub const GLOBAL: &str = "global";

/// A key binding override from the config file.
#[derive(Clone, Copy, Debug)]
pub struct KeyChange<'a> {
    /// The context to override, or `None` for all of the action's contexts.
    pub context: Option<&'a str>,
    /// The action ID.
    pub action: &'a str,
    /// The keys that replace the action's defaults.
    pub keys: &'a [String],
}

/// An error in the key binding configuration.
#[derive(Debug, PartialEq, Eq)]
pub struct KeyFault {
    /// Index of the invalid override, or `None` if the preset is invalid.
    pub change: Option<usize>,
    pub why: String,
}

/// The priority of a binding. When two bindings share a key, the higher priority wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// A default added after 0.1.0, which must not break an older config file.
    Newer,
    /// An original default or a user override. A conflict between two of these is an error.
    Given,
    /// A binding that cannot be changed.
    Fixed,
}

/// The keys bound to one action in one context.
#[derive(Clone, Debug)]
struct Binding {
    act: Act,
    context: KeyContext,
    keys: Vec<(Chord, Rank)>,
    /// Index of the override that set these keys, if any.
    change: Option<usize>,
}

impl Binding {
    /// Returns the default binding of `action` in `context`.
    fn of(action: &Action, context: KeyContext) -> Self {
        let rank = |key: &str| match () {
            () if action.fixed.contains(&context) => Rank::Fixed,
            () if action.newer || !action.keys.contains(&key) => Rank::Newer,
            () => Rank::Given,
        };
        let keys = action.keys_in(context).iter();
        let keys = keys.filter_map(|key| Some((Chord::parse(key)?, rank(key)))).collect();
        Self { act: action.act, context, keys, change: None }
    }

    fn has(&self, key: Chord) -> bool {
        self.keys.iter().any(|(k, _)| *k == key)
    }
}

/// The resolved key bindings for all contexts.
#[derive(Clone, Debug)]
pub struct Keymap {
    bindings: Vec<Binding>,
    acts: HashMap<(KeyContext, Chord), Act>,
}

impl Default for Keymap {
    fn default() -> Self {
        let all = ACTIONS.iter().flat_map(|a| a.contexts.iter().map(|c| Binding::of(a, *c)));
        let mut map = Self { bindings: all.collect(), acts: HashMap::new() };
        map.index();
        map
    }
}

impl Keymap {
    /// Builds a keymap from a preset and overrides. An override replaces all of an action's keys.
    ///
    /// # Errors
    /// Fails on the first unknown preset, action, context or key, or on a conflicting binding.
    pub fn new(preset: Option<&str>, changes: &[KeyChange<'_>]) -> Result<Self, KeyFault> {
        if let Some(name) = preset.filter(|name| !PRESETS.contains(name)) {
            let why = format!("unknown preset '{name}' (available: {})", PRESETS.join(", "));
            return Err(KeyFault { change: None, why });
        }
        let mut map = Self::default();
        // Apply context-specific overrides last so that they take precedence over global ones.
        let is_narrow = |change: &KeyChange<'_>| change.context.is_some_and(|c| c != GLOBAL);
        for narrow in [false, true] {
            for (at, change) in changes.iter().enumerate() {
                if is_narrow(change) == narrow {
                    map.change(at, change).map_err(|why| KeyFault { change: Some(at), why })?;
                }
            }
        }
        map.yield_or_clash()?;
        map.check_ways_out(changes)?;
        map.index();
        Ok(map)
    }

    fn change(&mut self, at: usize, change: &KeyChange<'_>) -> Result<(), String> {
        let id = today(change.action);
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
        let only = match change.context.filter(|c| *c != GLOBAL) {
            None => None,
            Some(name) => Some(context_of(name, action)?),
        };
        for binding in &mut self.bindings {
            let context = binding.context;
            if binding.act != action.act || only.is_some_and(|only| only != context) {
                continue;
            }
            let text = chords.iter().find(|key| context.is_typed() && key.is_text());
            if let Some(key) = text.filter(|_| only.is_some()) {
                return Err(format!(
                    "{key} is used for typing {} (use a key such as Ctrl-x, Alt-x or F5)",
                    context.place()
                ));
            }
            let taken = chords.iter().find_map(|key| Some((key, fixed_in(context, *key)?)));
            if let Some((key, other)) = taken.filter(|_| only.is_some()) {
                let place = context.place();
                return Err(format!(
                    "cannot bind {key} to {id} {place}: the key is reserved for {}",
                    other.id
                ));
            }
            if action.fixed.contains(&context) || text.is_some() {
                continue;
            }
            binding.keys = chords.iter().map(|key| (*key, Rank::Given)).collect();
            binding.change = Some(at);
        }
        Ok(())
    }

    /// Resolves key conflicts in favor of the higher priority. Fails if the priorities are equal.
    fn yield_or_clash(&mut self) -> Result<(), KeyFault> {
        let mut ranks: HashMap<(KeyContext, Chord), Rank> = HashMap::new();
        for binding in &self.bindings {
            for (key, rank) in &binding.keys {
                let best = ranks.entry((binding.context, *key)).or_insert(*rank);
                *best = (*best).max(*rank);
            }
        }
        for binding in &mut self.bindings {
            let context = binding.context;
            binding.keys.retain(|(key, rank)| ranks[&(context, *key)] == *rank);
        }
        for (at, one) in self.bindings.iter().enumerate() {
            let is_rival = |other: &&Binding| one.context == other.context && one.act != other.act;
            for other in self.bindings[..at].iter().filter(is_rival) {
                let key = one.keys.iter().map(|(key, _)| *key).find(|key| other.has(*key));
                let Some(key) = key else { continue };
                // Report the error against the user's override rather than the existing binding.
                let (mine, theirs) =
                    if one.change >= other.change { (one, other) } else { (other, one) };
                let (id, place) = (action(theirs.act).id, mine.context.place());
                return Err(KeyFault {
                    change: mine.change,
                    why: format!(
                        "{key} is bound to both {} and {id} {place} (rebind {id}, or unbind it \
                         with {id} = [])",
                        action(mine.act).id
                    ),
                });
            }
        }
        Ok(())
    }

    /// Ensures that quit and back are always bound, so that the user cannot get stuck.
    fn check_ways_out(&self, changes: &[KeyChange<'_>]) -> Result<(), KeyFault> {
        for act in [Act::Quit, Act::Back] {
            let shut = self.bindings.iter().find(|b| b.act == act && b.keys.is_empty());
            if let Some(shut) = shut {
                let id = action(act).id;
                return Err(KeyFault {
                    change: changes.iter().rposition(|change| change.action == id),
                    why: format!("{id} needs a key {}", shut.context.place()),
                });
            }
        }
        Ok(())
    }

    fn index(&mut self) {
        let keys = |b: &Binding| {
            let (act, context) = (b.act, b.context);
            b.keys.iter().map(move |(key, _)| ((context, *key), act)).collect::<Vec<_>>()
        };
        self.acts = self.bindings.iter().flat_map(keys).collect();
    }

    /// Parses a key name such as `Ctrl-x` into the event that the terminal would send.
    pub fn press(written: &str) -> Option<KeyEvent> {
        Some(Chord::parse(written)?.event())
    }

    /// Returns the action bound to `key` in `context`.
    pub fn of(&self, context: KeyContext, key: &KeyEvent) -> Option<&'static Action> {
        // Shift is ignored because the character's case already reflects it.
        self.acts.get(&(context, Chord::of(key))).map(|act| action(*act))
    }

    /// Returns the action bound to `key` in any view. Used to explain keys that are unbound here.
    pub(in crate::ui) fn elsewhere(&self, key: &KeyEvent) -> Option<&'static Action> {
        VIEWS.iter().find_map(|context| self.of(*context, key))
    }

    /// Returns the name of the first key bound to `act` in `context`.
    pub fn first(&self, act: Act, context: KeyContext) -> Option<String> {
        self.chords(act, context).next().map(|key| key.to_string())
    }

    /// Returns the keys bound to `action` in `context`, or its palette command if there are none.
    pub fn shown(&self, action: &Action, context: KeyContext) -> String {
        let keys = self.keys(action.act, context);
        if keys.is_empty() { format!(":{}", action.id) } else { keys }
    }

    /// Returns the keys bound to `act` in `context`, separated by spaces.
    pub fn keys(&self, act: Act, context: KeyContext) -> String {
        let keys: Vec<String> = self.chords(act, context).map(|key| key.to_string()).collect();
        keys.join(" ")
    }

    fn chords(&self, act: Act, context: KeyContext) -> impl Iterator<Item = Chord> {
        let of = self.bindings.iter().find(|b| b.act == act && b.context == context);
        of.into_iter().flat_map(|binding| &binding.keys).map(|(key, _)| *key)
    }
}

/// Returns the action for which `key` is reserved in `context`, if any.
fn fixed_in(context: KeyContext, key: Chord) -> Option<&'static Action> {
    let here = ACTIONS.iter().filter(|a| a.fixed.contains(&context));
    here.into_iter().find(|a| Binding::of(a, context).has(key))
}

/// Looks up a context by name and checks that `action` can be rebound in it.
fn context_of(name: &str, action: &Action) -> Result<KeyContext, String> {
    let ids = |contexts: &[KeyContext]| {
        let ids: Vec<&str> = contexts.iter().map(|c| c.id()).collect();
        ids.join(", ")
    };
    let found = KeyContext::ALL.into_iter().find(|c| c.id() == name).ok_or_else(|| {
        format!("unknown context '{name}' (available: {GLOBAL}, {})", ids(&KeyContext::ALL))
    })?;
    if !action.contexts.contains(&found) {
        let has = ids(action.contexts);
        return Err(format!(
            "{} is not available {} (valid contexts: {has})",
            action.id,
            found.place()
        ));
    }
    if action.fixed.contains(&found) {
        return Err(format!("{} cannot be rebound {}", action.id, found.place()));
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use crossterm::event::{KeyCode, KeyModifiers};

    use super::*;

    /// Builds a keymap from pairs of an action (`id` or `context.id`) and its keys.
    fn with(changes: &[(&str, &[&str])]) -> Result<Keymap, KeyFault> {
        let keys: Vec<Vec<String>> = changes
            .iter()
            .map(|(_, keys)| keys.iter().map(ToString::to_string).collect())
            .collect();
        let changes: Vec<KeyChange<'_>> = changes
            .iter()
            .zip(&keys)
            .map(|((name, _), keys)| {
                let (context, action) = match name.split_once('.') {
                    Some((context, id)) => (Some(context), id),
                    None => (None, *name),
                };
                KeyChange { context, action, keys }
            })
            .collect();
        Keymap::new(None, &changes)
    }

    fn press(map: &Keymap, context: KeyContext, written: &str) -> Option<Act> {
        map.of(context, &Keymap::press(written).unwrap()).map(|a| a.act)
    }

    #[test]
    fn modifiers_distinguish_keys() {
        let map = Keymap::default();
        let of = |code, modifiers| {
            map.of(KeyContext::Table, &KeyEvent::new(code, modifiers)).map(|a| a.act)
        };
        let none = KeyModifiers::NONE;
        assert_eq!(of(KeyCode::Char('d'), none), Some(Act::Describe));
        assert_eq!(of(KeyCode::Char('d'), KeyModifiers::CONTROL), Some(Act::HalfDown));
        assert_eq!(of(KeyCode::Char('G'), KeyModifiers::SHIFT), Some(Act::Bottom));
        assert_eq!(of(KeyCode::BackTab, KeyModifiers::SHIFT), Some(Act::PreviousPane));
        assert_eq!(of(KeyCode::Char('c'), KeyModifiers::CONTROL), Some(Act::Quit));
        assert_eq!(of(KeyCode::Char('d'), KeyModifiers::ALT), None);
    }

    #[test]
    fn same_key_maps_to_different_actions_by_context() {
        let map = Keymap::default();
        for (key, in_table, in_log) in [
            ("f", Act::Force, Some(Act::PageDown)),
            ("b", Act::Blast, Some(Act::PageUp)),
            ("d", Act::Describe, Some(Act::HalfDown)),
            ("u", Act::Update, Some(Act::HalfUp)),
            ("t", Act::Labels, Some(Act::Times)),
            ("e", Act::Edit, Some(Act::NextError)),
            ("s", Act::Scale, None),
            ("G", Act::Bottom, Some(Act::Bottom)),
        ] {
            assert_eq!(press(&map, KeyContext::Table, key), Some(in_table), "{key}");
            assert_eq!(press(&map, KeyContext::Log, key), in_log, "{key}");
        }
        assert_eq!(press(&map, KeyContext::Log, "F"), Some(Act::Bottom));
        assert_eq!(press(&map, KeyContext::Plan, "y"), Some(Act::CarryOut));
        assert_eq!(press(&map, KeyContext::Page, "q"), Some(Act::Back));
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
                assert_eq!(map.chords(action.act, *context).count(), keys.len(), "{}", action.id);
            }
        }
    }

    #[test]
    fn override_replaces_default_keys() {
        let map = with(&[("scale", &["F5", "Alt-s"]), ("dismiss", &["s"])]).unwrap();
        for context in [KeyContext::Table, KeyContext::Problems, KeyContext::Page] {
            assert_eq!(press(&map, context, "F5"), Some(Act::Scale));
            assert_eq!(press(&map, context, "Alt-s"), Some(Act::Scale));
        }
        assert_eq!(press(&map, KeyContext::Table, "s"), Some(Act::Dismiss));
        assert_eq!(press(&map, KeyContext::Table, "x"), None);
        assert_eq!(map.shown(action(Act::Scale), KeyContext::Table), "F5 Alt-s");
        let map = with(&[("force", &[])]).unwrap();
        assert_eq!(map.shown(action(Act::Force), KeyContext::Table), ":force");
    }

    #[test]
    fn context_override_affects_only_that_context() {
        let map =
            with(&[("log.wrap", &["F2"]), ("log.pause", &[]), ("log.times", &["p"])]).unwrap();
        assert_eq!(press(&map, KeyContext::Log, "F2"), Some(Act::Wrap));
        assert_eq!(press(&map, KeyContext::Log, "p"), Some(Act::Times));
        assert_eq!(
            press(&map, KeyContext::Table, "p"),
            Some(Act::Pause),
            "tables should be unaffected"
        );
        // A context-specific override beats a global one, regardless of their order.
        let map = with(&[("log.down", &["J"]), ("down", &["F3"]), ("global.up", &["F4"])]).unwrap();
        assert_eq!(press(&map, KeyContext::Log, "J"), Some(Act::Down));
        assert_eq!(press(&map, KeyContext::Log, "F3"), None);
        assert_eq!(press(&map, KeyContext::Events, "F3"), Some(Act::Down));
        assert_eq!(press(&map, KeyContext::Plan, "F4"), Some(Act::Up));
    }

    /// Adding a default key must not break an existing config file.
    #[test]
    fn user_bindings_override_newer_defaults() {
        let map = with(&[("pause", &["f"]), ("force", &[]), ("drain", &["t"]), ("times", &["F2"])]);
        let map = map.unwrap();
        assert_eq!(press(&map, KeyContext::Log, "f"), Some(Act::Pause));
        assert_eq!(press(&map, KeyContext::Log, "PgDn"), Some(Act::PageDown));
        assert_eq!(press(&map, KeyContext::Table, "t"), Some(Act::Drain));
        assert_eq!(map.shown(action(Act::Labels), KeyContext::Table), ":labels");
        let map = with(&[("labels", &["Ctrl-l"])]).unwrap();
        assert_eq!(press(&map, KeyContext::Table, "Ctrl-l"), Some(Act::Labels));
        assert_eq!(press(&map, KeyContext::Log, "Ctrl-l"), Some(Act::Redraw));
    }

    /// In a plan, `y` always applies and Esc always cancels. In a prompt, letters are always text.
    #[test]
    fn reserved_keys_cannot_be_rebound() {
        let map = with(&[("down", &["y", "Esc"]), ("yaml", &[]), ("back", &["F9"])]).unwrap();
        assert_eq!(press(&map, KeyContext::Plan, "y"), Some(Act::CarryOut));
        assert_eq!(press(&map, KeyContext::Plan, "Esc"), Some(Act::Back));
        assert_eq!(press(&map, KeyContext::Table, "y"), Some(Act::Down));
        assert_eq!(press(&map, KeyContext::Table, "F9"), Some(Act::Back));
        let map = with(&[("edit", &["E"])]).unwrap();
        assert_eq!(press(&map, KeyContext::Table, "E"), Some(Act::Edit));
        assert_eq!(press(&map, KeyContext::Prompt, "E"), None);
        assert_eq!(press(&map, KeyContext::Prompt, "Ctrl-e"), Some(Act::Edit));
    }

    #[test]
    fn invalid_overrides_report_descriptive_errors() {
        let fault = |changes: &[(&str, &[&str])]| with(changes).unwrap_err();
        let two = fault(&[("pause", &["F1"]), ("scale", &["u"])]);
        assert_eq!(two.change, Some(1));
        assert!(two.why.contains("u is bound to both scale and update in a table"), "{}", two.why);
        let two = fault(&[("quit", &["s"])]);
        assert!(two.why.contains("quit and scale"), "{}", two.why);
        let two = fault(&[("log.wrap", &["p"])]);
        assert!(two.why.contains("both wrap and pause in a log"), "{}", two.why);
        let two = fault(&[("log.wrap", &["F6"]), ("log.times", &["F6"])]);
        assert!(two.why.contains("times and wrap") && two.change == Some(1), "{}", two.why);
        for (changes, says) in [
            (("scael", "u"), "unknown action 'scael' (run 'skep help keys'"),
            (("scale", "Hyper-x"), "invalid key 'Hyper-x'"),
            (("lgo.scale", "u"), "unknown context 'lgo' (available: global, table, "),
            (("log.scale", "F2"), "scale is not available in a log (valid contexts: table, "),
            (("wall.drain", "F2"), "drain is not available on the wall"),
            (("plan.carry-out", "F2"), "carry-out cannot be rebound in a plan"),
            (("editor.show-plan", "s"), "s is used for typing in the editor"),
            (
                ("plan.down", "y"),
                "cannot bind y to down in a plan: the key is reserved for carry-out",
            ),
        ] {
            let fault = fault(&[(changes.0, &[changes.1])]);
            assert!(fault.why.contains(says) && fault.change == Some(0), "{}", fault.why);
        }
        assert!(fault(&[("quit", &[])]).why.contains("quit needs a key"));
        assert!(fault(&[("log.quit", &[])]).why.contains("quit needs a key in a log"));
        assert!(Keymap::new(Some("default"), &[]).is_ok());
        let fault = Keymap::new(Some("vim"), &[]).unwrap_err();
        assert_eq!(
            (fault.change, &*fault.why),
            (None, "unknown preset 'vim' (available: default)")
        );
    }
}
