//! Mouse input: selecting, drilling down, scrolling and dragging.

use crossterm::event::{KeyModifiers, MouseButton, MouseEvent, MouseEventKind};
use ratatui::layout::Rect;
use skep::ui::Msg;

use crate::{
    cluster_fixture::shop,
    driver::{Driver, is_write},
    support::Sweep,
};

impl Driver {
    pub fn mouse(&mut self, kind: MouseEventKind, (column, row): (u16, u16), size: (u16, u16)) {
        // Draw first, as the real UI has always done by the time a user clicks.
        self.buffer(size.0, size.1);
        let event = MouseEvent { kind, column, row, modifiers: KeyModifiers::NONE };
        let screen = Rect::new(0, 0, size.0, size.1);
        let effects = self.app.update(Msg::Mouse(event, screen), self.now);
        self.effects.extend(effects);
    }

    pub fn click(&mut self, position: (u16, u16), size: (u16, u16)) {
        self.mouse(MouseEventKind::Down(MouseButton::Left), position, size);
        self.mouse(MouseEventKind::Up(MouseButton::Left), position, size);
    }

    /// Returns the column and row of the first occurrence of `text`.
    pub fn find(&self, text: &str, size: (u16, u16)) -> (u16, u16) {
        let screen = self.screen(size.0, size.1);
        let (row, line) = screen.lines().enumerate().find(|(_, l)| l.contains(text)).expect(text);
        let before = &line[..line.find(text).unwrap()];
        (before.chars().count() as u16, row as u16)
    }

    pub fn selected_row(&self, size: (u16, u16)) -> String {
        let screen = self.screen(size.0, size.1);
        screen.lines().find(|l| l.contains('›')).unwrap_or("").to_owned()
    }
}

const LARGE: (u16, u16) = (140, 44);

#[test]
fn click_on_a_tab_opens_its_view() {
    let mut driver = Driver::new(&shop(), false);
    for (tab, title) in
        [("Settings", "[Settings]"), ("@ Sites", "╭ Sites"), ("9 Stacks", "╭ Stacks")]
    {
        for _ in 0..2 {
            driver.click(driver.find(tab, LARGE), LARGE);
            assert!(driver.screen(LARGE.0, LARGE.1).contains(title), "{tab}");
        }
    }
}

#[test]
fn click_selects_and_double_click_drills_down() {
    let mut driver = Driver::new(&shop(), false);
    let position = driver.find("shop_db", LARGE);
    driver.click(position, LARGE);
    assert!(driver.selected_row(LARGE).contains("shop_db"));
    assert!(driver.screen(140, 44).contains("Tasks of shop_db"));
    let node = driver.find("mgr-3", LARGE);
    driver.click(node, LARGE);
    assert!(driver.screen(140, 44).contains("Tasks on mgr-3"), "{}", driver.screen(140, 44));
    driver.click(node, LARGE);
    assert!(driver.screen(140, 44).contains("╭ Tasks on mgr-3"), "{}", driver.screen(140, 44));
    assert!(!driver.screen(140, 44).contains("╭ Nodes"), "the Tasks view should fill the screen");
}

#[test]
fn two_slow_clicks_are_not_a_double_click() {
    let mut driver = Driver::new(&shop(), false);
    let position = driver.find("shop_db", LARGE);
    driver.click(position, LARGE);
    driver.advance_secs(1);
    driver.click(position, LARGE);
    assert!(driver.screen(140, 44).contains("╭ Services"));
}

#[test]
fn dragging_a_border_resizes_panes() {
    let mut driver = Driver::new(&shop(), false);
    let top = |d: &Driver| d.find("╭ Tasks", LARGE).1;
    let original_top = top(&driver);
    let column = driver.find("╭ Nodes", LARGE).0;
    driver.mouse(MouseEventKind::Down(MouseButton::Left), (20, original_top), LARGE);
    driver.mouse(MouseEventKind::Drag(MouseButton::Left), (20, original_top - 5), LARGE);
    driver.mouse(MouseEventKind::Up(MouseButton::Left), (20, original_top - 5), LARGE);
    assert_eq!(top(&driver), original_top - 5);
    driver.mouse(MouseEventKind::Down(MouseButton::Left), (column, 6), LARGE);
    driver.mouse(MouseEventKind::Drag(MouseButton::Left), (column - 20, 6), LARGE);
    driver.mouse(MouseEventKind::Up(MouseButton::Left), (column - 20, 6), LARGE);
    assert_eq!(driver.find("╭ Nodes", LARGE).0, column - 20);
    // Every pane stays visible, however far a border is dragged.
    for to in [(0, 0), (139, 43), (500, 500)] {
        for from in [(20, top(&driver)), (driver.find("╭ Nodes", LARGE).0, 6)] {
            driver.mouse(MouseEventKind::Down(MouseButton::Left), from, LARGE);
            driver.mouse(MouseEventKind::Drag(MouseButton::Left), to, LARGE);
            driver.mouse(MouseEventKind::Up(MouseButton::Left), to, LARGE);
            for pane in ["╭ Services", "╭ Nodes", "╭ Tasks", "╭ Events"] {
                assert!(driver.screen(140, 44).contains(pane), "{pane} after {to:?}");
            }
            driver.screen(80, 24);
        }
    }
}

#[test]
fn tabs_and_scroll_wheel_work_on_a_small_screen() {
    let small = (80, 24);
    let mut driver = Driver::new(&shop(), false);
    let tab = driver.find("nodes, tasks", small);
    driver.click(tab, small);
    assert!(driver.screen(80, 24).contains("╭ Nodes"));
    driver.keys("2");
    let position = driver.find("shop_db", small);
    driver.mouse(MouseEventKind::ScrollDown, position, small);
    let last = driver.selected_row(small);
    driver.keys("G");
    assert_eq!(
        driver.selected_row(small),
        last,
        "one wheel notch should reach the last of four rows"
    );
    driver.keys("?");
    let before = driver.screen(80, 24);
    driver.mouse(MouseEventKind::ScrollDown, position, small);
    assert_ne!(driver.screen(80, 24), before, "the wheel should scroll the help page");
}

#[test]
fn random_mouse_input_never_panics_or_writes() {
    let mut rng = fastrand::Rng::with_seed(9);
    let mut driver = Driver::new(&shop(), false);
    let kinds = [
        MouseEventKind::Down(MouseButton::Left),
        MouseEventKind::Drag(MouseButton::Left),
        MouseEventKind::Up(MouseButton::Left),
        MouseEventKind::Down(MouseButton::Right),
        MouseEventKind::ScrollDown,
        MouseEventKind::ScrollUp,
    ];
    for _ in Sweep::Ordinary.one_in(12, 0..3_000) {
        let size = (rng.u16(1..200), rng.u16(1..60));
        let position = (rng.u16(0..=size.0), rng.u16(0..=size.1));
        driver.mouse(*rng.choice(&kinds).unwrap(), position, size);
        if rng.u8(..) < 30 {
            driver.keys(rng.choice(["1", "2", "3", "4", "5", "7", "8", "<tab>", "<esc>"]).unwrap());
        }
    }
    let wrote = driver.effects.iter().any(is_write);
    assert!(!wrote);
}
