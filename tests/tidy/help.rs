//! Checks what `skep help WORD` opens, and that every command has help.

use std::collections::BTreeMap;

use clap::{Command, CommandFactory};
use skep::{
    commands::{
        cli::Cli,
        help::{Answer, EXAMPLES, TOPICS, Topic, look_up},
    },
    triage::RULES,
    ui::actions::ACTIONS,
};

use crate::sweep::Sweep;

/// Returns the page or the section that `query` opens. A list of search results opens nothing.
fn opened_by(query: &str) -> Option<String> {
    let section = match look_up(query)? {
        Answer::Page(topic) => return Some(topic.name.into()),
        Answer::Section(section, _) => section,
        Answer::Definitions(tables) => tables[0].0,
        Answer::Key(_) => return Some("keys".into()),
        Answer::Mentions(_) => return None,
    };
    Some(format!("{}#{}", section.topic.name, section.anchor()))
}

/// Returns the paths of the commands below `command`, such as `stack deploy`.
fn commands(command: &Command) -> Vec<String> {
    let visible = command.get_subcommands().filter(|command| !command.is_hide_set());
    let paths = visible.flat_map(|command| {
        let name = command.get_name();
        let nested = commands(command).into_iter().map(move |path| format!("{name} {path}"));
        nested.chain([name.to_owned()])
    });
    paths.collect()
}

#[test]
fn common_words_and_questions_open_their_sections() {
    let queries = "drain, rollback, scale, deploy, restore, backup, ssh, stop, restart, undo, \
        shell, port-forward, upgrade, slack, 502, oom, pending, create a network, rotate a secret, \
        stack deploy, crash-loop, how do I roll back a service, how do I free disk space, search \
        the logs, change environment variable, move a database to another node, reboot a node, my \
        site returns 502, secret, volume, node, disk full, no space";
    let line = |query| format!("{query}: {}\n", opened_by(query).unwrap_or_default());
    insta::assert_snapshot!(queries.split(", ").map(line).collect::<String>());
}

#[test]
fn commands_actions_and_rules_open_a_section() {
    let commands = commands(&Cli::command());
    let names = commands
        .iter()
        .map(String::as_str)
        .chain(ACTIONS.iter().map(|action| action.id))
        .chain(RULES.iter().map(|rule| rule.id.as_str()));
    let missing: Vec<_> = Sweep::Essential
        .one_in(10, names)
        .into_iter()
        .filter(|name| opened_by(name).is_none())
        .collect();
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn other_words_are_searched_for() {
    let Some(Answer::Mentions(sections)) = look_up("NSS") else { panic!("no search results") };
    assert_eq!(sections[0].topic.name, "install");
    assert!(look_up("xyzzy").is_none());
}

#[test]
fn no_word_opens_two_places() {
    let mut places: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let sections = TOPICS.iter().flat_map(Topic::sections);
    let words = sections.flat_map(|section| section.words().map(move |word| (word, section.topic)));
    for (word, topic) in words.chain(TOPICS.iter().map(|topic| (topic.name, topic))) {
        places.entry(word).or_default().push(topic.name);
    }
    places.retain(|_, pages| pages.len() > 1);
    assert!(places.is_empty(), "{places:?}");
}

#[test]
fn every_command_has_an_example() {
    let mut missing = commands(&Cli::command());
    missing.retain(|path| !EXAMPLES.iter().any(|example| example.starts_with(path)));
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn help_for_the_view_flag_names_every_view() {
    let command = <skep::commands::cli::Cli as clap::CommandFactory>::command();
    let flag = command.get_arguments().find(|argument| argument.get_id() == "view").unwrap();
    let help = flag.get_help().unwrap().to_string();
    let names = help.split([' ', ',']).filter_map(skep::ui::View::from_name);
    let named = Vec::from_iter(names);
    for view in skep::ui::View::ALL {
        assert!(named.contains(view), "{view:?}");
    }
}
