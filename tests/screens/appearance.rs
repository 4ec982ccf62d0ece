//! Themes, the command palette and custom key bindings.

use std::{fmt::Write, sync::Arc};

use ratatui::{
    buffer::Buffer,
    style::{Color, Style},
};
use skep::{
    config::{Borders, ColorDepth, TerminalColors, Themes},
    session::{Event, ManagerStatus, Reachability, Transport},
    ui::{Appearance, KeyOverride, Keymap, OpenCluster, StartupOptions},
};

use crate::{
    cluster_fixture::{cluster, shop},
    driver::Driver,
};

fn background(driver: &Driver) -> Color {
    driver.buffer(120, 40)[(3, 37)].bg
}

#[test]
fn theme_preview_is_reverted_by_esc_and_applied_by_enter() {
    let mut driver = Driver::new(&shop(), false);
    let original = background(&driver);
    let nord = Color::Rgb(0x2e, 0x34, 0x40);
    driver.keys(":theme no");
    assert_eq!(background(&driver), nord, "typing should preview the theme");
    driver.keys("<esc>");
    assert_eq!(background(&driver), original, "Esc should restore the original theme");
    driver.keys(":theme <down><down>");
    assert_ne!(background(&driver), original, "moving the selection should preview the theme");
    driver.keys("<up><up><up><esc>:theme nord<enter>");
    assert_eq!(background(&driver), nord);
    assert!(driver.screen(120, 40).contains("set theme = \"nord\" in the config file"));
    driver.keys(":theme nope<enter>");
    assert!(driver.screen(120, 40).contains("unknown theme 'nope'"));
    driver.keys("<esc>");
    assert_eq!(background(&driver), nord);
}

#[test]
fn palette_lists_recent_commands_and_suggests_the_shortcut() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys(":nodes<enter>");
    assert!(driver.screen(120, 40).contains("the shortcut for nodes is 3"));
    driver.keys(":logs shop_db<enter>:");
    let screen = driver.screen(120, 40);
    let recent: Vec<&str> = screen.lines().filter(|l| l.contains(" recent ")).collect();
    assert!(recent[0].contains("› logs shop_db") && recent[1].contains("nodes"), "{screen}");
    driver.keys("<down><enter>");
    assert!(driver.screen(120, 40).contains("╭ Nodes"));
}

#[test]
fn custom_key_bindings_replace_the_defaults() {
    let keys = [("scale", vec!["F5".to_owned()]), ("help", vec!["s".to_owned()])];
    let changes = keys.each_ref().map(|(action, keys)| KeyOverride { context: None, action, keys });
    let keymap = Keymap::new(None, &changes).unwrap();
    let options = StartupOptions { keymap: Arc::new(keymap), ..StartupOptions::default() };
    let mut driver = Driver::with_options(options, vec![OpenCluster::default()]);
    driver.connect(0);
    let mut deltas = vec![skep::cluster::Delta::Cluster(shop().info())];
    deltas.extend(shop().deltas(1));
    driver.send_deltas(deltas);
    assert!(driver.screen(120, 40).contains(" help s"), "{}", driver.screen(120, 40));
    driver.keys("?");
    assert!(!driver.screen(120, 40).contains("Help ·"));
    driver.keys("s");
    assert!(driver.screen(120, 40).contains("Help ·"));
}

#[test]
fn example_config_has_valid_key_bindings() {
    let example: String = skep::config::EXAMPLE_CONFIG
        .lines()
        .map(|line| line.strip_prefix("#: ").unwrap_or(line).to_owned() + "\n")
        .collect();
    let file = skep::config::ConfigFile::parse(&example).unwrap();
    assert!(file.keys.changes.len() > 1 && file.keys.preset.is_some());
    skep::commands::keymap(&file.keys).unwrap();
}

/// Run-length encodes the styles of a screen. Each run is a letter for the style, followed by a
/// cell count. A legend of the letters comes last.
fn encode_styles(buffer: &Buffer) -> String {
    let mut styles: Vec<Style> = Vec::new();
    let mut out = String::new();
    for row in buffer.content.chunks(buffer.area.width as usize) {
        for run in row.chunk_by(|a, b| a.style() == b.style()) {
            let style = run[0].style();
            let index = styles.iter().position(|s| *s == style).unwrap_or_else(|| {
                styles.push(style);
                styles.len() - 1
            });
            let letter = char::from_u32(u32::from(b'A') + index as u32).unwrap();
            let _ = write!(out, "{letter}{}", run.len());
        }
        out.push('\n');
    }
    let hex = |color: Option<Color>| match color {
        Some(Color::Rgb(r, g, b)) => format!("#{r:02x}{g:02x}{b:02x}"),
        _ => "-".to_owned(),
    };
    for (index, style) in styles.iter().enumerate() {
        let letter = char::from_u32(u32::from(b'A') + index as u32).unwrap();
        let modifiers = style.add_modifier;
        let _ = writeln!(out, "{letter} {} on {} {modifiers:?}", hex(style.fg), hex(style.bg));
    }
    out
}

#[test]
fn borders_setting_selects_rounded_or_plain_corners() {
    for (borders, corner) in [(Borders::Rounded, "╭ Nodes"), (Borders::Plain, "┌ Nodes")] {
        let appearance = Appearance { borders, ..Appearance::default() };
        let options = StartupOptions { appearance, ..StartupOptions::default() };
        let mut driver = Driver::with_options(options, vec![OpenCluster::default()]);
        driver.connect(0);
        driver.keys("3");
        assert!(driver.screen(80, 24).contains(corner), "{}", driver.screen(80, 24));
    }
    let file = skep::config::ConfigFile::parse("borders = \"plain\"").unwrap();
    assert_eq!(file.borders, Borders::Plain);
    let error = skep::config::ConfigFile::parse("\nborders = \"thick\"").unwrap_err();
    assert!(error.0 == 2 && error.1.contains("plain"), "{error:?}");
}

#[test]
fn view_colors_match_snapshots_in_dark_and_light_themes() {
    let themes = Themes::embedded(TerminalColors { depth: ColorDepth::True, dark: None });
    for name in ["dark", "light"] {
        let appearance = Appearance {
            theme: themes.get(Some(name)).unwrap(),
            themes: Arc::new(themes.clone()),
            ..Appearance::default()
        };
        let options = StartupOptions { appearance, ..StartupOptions::default() };
        let mut driver = Driver::with_options(options, vec![OpenCluster::default()]);
        driver.connect(0);
        let mut deltas = vec![skep::cluster::Delta::Cluster(shop().info())];
        deltas.extend(shop().deltas(1));
        driver.send_deltas(deltas);
        for (view, keys) in ["1", "2", "3", "4", "5", "6", "7", "8", "8w"].iter().enumerate() {
            driver.keys(keys);
            driver.advance_secs(0);
            for (width, height) in [(80, 24), (120, 40), (200, 60)] {
                let snapshot_name = format!("colours_{name}_{}_{width}x{height}", view + 1);
                insta::assert_snapshot!(
                    snapshot_name,
                    encode_styles(&driver.buffer(width, height))
                );
            }
        }
    }
}

#[test]
fn help_hint_disappears_after_help_is_opened() {
    let path = std::path::PathBuf::from("/state/help-used");
    let options = StartupOptions { help_marker: Some(path.clone()), ..StartupOptions::default() };
    let mut driver = Driver::with_options(options, vec![OpenCluster::default()]);
    assert!(driver.screen(80, 24).contains("all keys: ?"));
    driver.keys("?<esc>");
    assert!(!driver.screen(80, 24).contains("all keys"));
    let wrote_marker = driver.effects.iter().any(
        |e| matches!(e, skep::ui::Effect::Write { path: p, create_new: true, .. } if *p == path),
    );
    assert!(wrote_marker, "a marker file should suppress the hint in later sessions");
}

#[test]
fn slash_searches_the_help_instead_of_triggering_actions() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("?/SCALE");
    let screen = driver.screen(80, 24);
    assert!(screen.contains("scale the selected service"), "{screen}");
    assert!(!screen.contains("view logs"), "{screen}");
    driver.keys("<enter>/logs<enter>");
    let screen = driver.screen(80, 24);
    assert!(screen.contains("view logs") && !screen.contains("scale the"), "{screen}");
    driver.keys("s");
    assert!(!driver.screen(80, 24).contains("Help ·"));
}

#[test]
fn palette_accepts_node_names() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys(":drain no");
    let screen = driver.screen(120, 40);
    assert!(screen.contains("drain node-4") && !screen.contains("drain mgr-1"), "{screen}");
    driver.keys("<down><enter>");
    assert!(driver.screen(120, 40).contains("drain node-4 …"), "{}", driver.screen(120, 40));
    driver.keys("<esc>:blast mgr-1<enter>");
    assert!(driver.screen(120, 40).contains("What if mgr-1 fails?"));
    driver.keys("<esc>:node mgr-2<enter>");
    assert!(driver.screen(120, 40).contains("node mgr-2"));
    driver.keys("<esc>:demote nobody<enter>");
    assert!(driver.screen(120, 40).contains("No such node: nobody"));
    let mut driver = Driver::new(&shop(), true);
    driver.keys(":drain node-4<enter>");
    assert!(driver.screen(120, 40).contains("Read-only"));
}

#[test]
fn palette_scale_command_accepts_a_replica_count() {
    for typed in ["scale shop_db 2", "scale 2"] {
        let mut driver = Driver::new(&shop(), false);
        driver.keys(&format!("2/shop_db<enter>:{typed}<enter>"));
        let screen = driver.screen(120, 40);
        assert!(screen.contains("scale shop_db …"), "{typed}: {screen}");
    }
    let mut driver = Driver::new(&shop(), false);
    for (typed, expected) in
        [("8090", "no service publishes port 8090"), ("foo bar", "Unknown command: foo")]
    {
        driver.keys(&format!(":{typed}<enter>"));
        assert!(driver.screen(120, 40).contains(expected), "{}", driver.screen(120, 40));
        driver.keys("<esc>");
    }
}

#[test]
fn palette_keeps_long_names_distinguishable() {
    let mut c = cluster().manager("m1");
    for region in ["eu-west", "us-east"] {
        c = c.service(&format!("payments-production_checkout-gateway-{region}"), 1);
    }
    for width in [120, 80] {
        let mut driver = Driver::new(&c, false);
        driver.keys(":scale pay");
        let screen = driver.screen(width, 24);
        assert!(screen.contains("-eu-west ") && screen.contains("-us-east "), "{screen}");
    }
}

#[test]
fn insecure_transports_are_highlighted() {
    let style = |transport: Transport| {
        let mut driver = Driver::new(&shop(), true);
        let line = ManagerStatus {
            endpoint: "there".into(),
            transport,
            node: None,
            reachability: Reachability::Untried,
        };
        driver.send(Event::Managers(vec![line]));
        driver.keys("8");
        let screen = driver.screen(160, 40);
        let (y, row) = screen.lines().enumerate().find(|(_, row)| row.contains("there ")).unwrap();
        let x = row.split_once(&transport.to_string()).unwrap().0.chars().count();
        driver.buffer(160, 40)[(x as u16, y as u16)].style()
    };
    assert_ne!(style(Transport::TcpPlain), style(Transport::TcpLocal));
    assert_eq!(style(Transport::TcpPlain), style(Transport::TlsUnverified));
    assert_eq!(style(Transport::TcpLocal), style(Transport::Tls));
}
