//! Decides which columns of a table are shown, and how wide each is.
//!
//! A table that is short of space gives up, in this order: its minor columns, its padding, the
//! stacks' prefixes, its important columns, some of its long text, and only then part of a name.

use super::columns::Column;
use crate::names::NameKind;

const WIDE_GAP: usize = 2;
const NARROW_GAP: usize = 1;
/// The space between the last column and the border.
pub(super) const MARGIN: usize = 1;
/// Columns with at least this maximum width hold long text, which may be cut.
pub(super) const LONG_TEXT_WIDTH: usize = 24;
/// Columns with at least this maximum width hold a message, such as an error.
const MESSAGE_WIDTH: usize = 90;
/// A tag of up to this width is shown whole before the stacks' prefixes are.
const LONG_TAG_WIDTH: usize = 20;
/// The percentage of rows whose names a column fits, so that a long one doesn't squeeze the rest.
const FITTING_NAMES_PERCENT: usize = 95;
/// The percentage of images that must fit with their names. Otherwise, all show only their tags.
const FITTING_IMAGES_PERCENT: usize = 80;
/// The width below which nothing is cut, however narrow the table is.
const MIN_CUT_WIDTH: usize = 4;

/// The widths of one cell's text.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CellWidths {
    pub whole: usize,
    /// For a name, the width that still identifies it.
    pub min: usize,
    pub name: Option<NameKind>,
    pub is_blank: bool,
    pub is_meter: bool,
}

/// The widths of the cells in a column.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Content {
    name: Option<NameKind>,
    widest: usize,
    widest_min: usize,
    /// The width at which most names are whole.
    typical: usize,
    /// The width that identifies most names.
    typical_min: usize,
    has_meter: bool,
    pub is_blank: bool,
}

impl Content {
    pub fn of(cells: &[CellWidths]) -> Self {
        let mut content = Self { is_blank: true, ..Self::default() };
        cells.iter().for_each(|cell| content.include(*cell));
        if let Some(kind) = content.name {
            let percent = if kind == NameKind::Image {
                FITTING_IMAGES_PERCENT
            } else {
                FITTING_NAMES_PERCENT
            };
            let filled = || cells.iter().filter(|cell| cell.whole > 0);
            content.typical = percentile(filled().map(|cell| cell.whole).collect(), percent);
            content.typical_min =
                percentile(filled().map(|cell| cell.min).collect(), FITTING_NAMES_PERCENT);
        }
        content
    }

    /// Lets the stacks' prefixes have only the room that no column needs. In a list with headings,
    /// few rows have a prefix, and a service that fails must not displace a column.
    pub fn with_prefixes_optional(self) -> Self {
        if self.name == Some(NameKind::Object) {
            Self { typical: self.typical_min, ..self }
        } else {
            self
        }
    }

    /// Accounts for a cell that may not have been measured with the others.
    pub fn include(&mut self, cell: CellWidths) {
        self.name = self.name.or(cell.name);
        self.widest = self.widest.max(cell.whole);
        self.widest_min = self.widest_min.max(cell.min);
        self.has_meter |= cell.is_meter;
        self.is_blank &= cell.is_blank;
    }
}

/// Returns the smallest width that fits `percent` of `widths`.
fn percentile(mut widths: Vec<usize>, percent: usize) -> usize {
    widths.sort_unstable();
    let fitting = (widths.len() * percent).div_ceil(100);
    widths.get(fitting.saturating_sub(1)).copied().unwrap_or(0)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    /// A short value, of which half would be useless.
    Fixed,
    Name,
    Image,
    Text,
    /// Either all meters of a table have their bars, or none has.
    Meter,
}

/// The space that a column asks for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Demand {
    role: Role,
    drop_priority: u8,
    /// The width below which the column is hardly useful.
    needed: usize,
    /// The width that the column gets before minor columns are shown.
    preferred: usize,
    /// The width at which nothing is cut.
    full: usize,
    /// For images, the width of the widest tag.
    widest_tag: usize,
}

impl Demand {
    /// Returns the demand of a column with the given title width and declared limits.
    pub fn new(content: Content, title: usize, min: usize, max: usize, drop_priority: u8) -> Self {
        let full = content.widest.max(title);
        let typical_min = content.typical_min.max(title);
        let typical = content.typical.max(typical_min);
        let (role, needed, preferred) = match content.name {
            Some(NameKind::Image) => (Role::Image, typical_min, typical),
            Some(_) => (Role::Name, typical_min, typical),
            None if content.has_meter => (Role::Meter, min.max(title), full),
            // The length of the current messages doesn't decide which other columns are shown.
            None if max >= MESSAGE_WIDTH && !content.is_blank => (Role::Text, min, 2 * min),
            None if max >= LONG_TEXT_WIDTH => {
                let needed = min.min(full).max(title);
                (Role::Text, needed, (2 * min).min(max).clamp(needed, full))
            }
            None => (Role::Fixed, full.clamp(min, max), full.clamp(min, max)),
        };
        let full = full.max(preferred).max(needed);
        Self { role, drop_priority, needed, preferred, full, widest_tag: content.widest_min }
    }

    /// Returns true for the column of the status glyph, which stays close to the name.
    fn is_glyph(&self) -> bool {
        self.full <= 1
    }

    fn width_with_gap(&self, width: usize, gap: usize) -> usize {
        width + if self.is_glyph() { NARROW_GAP } else { gap }
    }

    /// Makes a column of images ask only for the room that their tags need.
    fn limit_to_tags(&mut self) {
        self.preferred = self.needed;
        self.full = self.widest_tag.max(self.needed);
    }
}

/// Where a column is drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Placement {
    /// The distance from the first column.
    pub offset: usize,
    pub width: usize,
    /// Whether the column's images are shown without their names.
    pub has_only_tags: bool,
}

/// The columns that have been given space so far.
struct Arrangement {
    demands: Vec<Option<Demand>>,
    /// The width of each column that is shown.
    widths: Vec<Option<usize>>,
    available: usize,
    gap: usize,
}

impl Arrangement {
    /// Returns true if the shown columns fit when each has the width that `width_of` returns.
    fn fits(&self, gap: usize, width_of: fn(&Demand) -> usize) -> bool {
        let shown = self.shown();
        let widths = shown.iter().map(|(_, demand)| demand.width_with_gap(width_of(demand), gap));
        widths.sum::<usize>() + MARGIN <= self.available + gap
    }

    fn shown(&self) -> Vec<(usize, Demand)> {
        let columns = self.demands.iter().zip(&self.widths).enumerate();
        columns.filter_map(|(index, (demand, width))| Some((index, width.and(*demand)?))).collect()
    }

    /// Returns the number of free columns, which is negative if the table is too wide. The last
    /// column has a margin in place of its gap.
    fn free_columns(&self) -> isize {
        let width_of = |(index, demand): (usize, Demand)| {
            demand.width_with_gap(self.widths[index].unwrap_or(0), self.gap)
        };
        let used: usize = self.shown().into_iter().map(width_of).sum();
        (self.available + self.gap) as isize - (used + MARGIN) as isize
    }

    /// Shows the columns with the given priorities, most important first, for as long as `fits`
    /// holds. Returns true if all are shown.
    fn admit(
        &mut self,
        priorities: std::ops::RangeInclusive<u8>,
        fits: fn(&Arrangement) -> bool,
    ) -> bool {
        let columns = self.demands.iter().enumerate();
        let mut candidates: Vec<(u8, usize)> = columns
            .filter_map(|(index, demand)| Some((demand.as_ref()?.drop_priority, index)))
            .filter(|(priority, _)| priorities.contains(priority))
            .collect();
        candidates.sort_unstable();
        for (_, index) in candidates {
            self.widths[index] = self.demands[index].map(|demand| demand.needed);
            if !fits(self) {
                self.widths[index] = None;
                return false;
            }
        }
        true
    }

    /// Narrows the widest columns of `role` until the table fits, but not below `floor`.
    fn shrink(&mut self, role: Role, floor: fn(&Demand) -> usize) {
        let shown = self.shown();
        for _ in self.free_columns()..0 {
            let can_shrink = |(index, demand): &&(usize, Demand)| {
                demand.role == role && self.widths[*index] > Some(floor(demand).max(MIN_CUT_WIDTH))
            };
            let widest =
                shown.iter().filter(can_shrink).max_by_key(|(index, _)| self.widths[*index]);
            let Some((index, _)) = widest else { return };
            self.widths[*index] = self.widths[*index].map(|width| width - 1);
        }
    }

    /// Gives the meters their bars if there is room for all of them.
    fn grow_meters(&mut self) {
        let mut meters = self.shown();
        meters.retain(|(_, demand)| demand.role == Role::Meter);
        let missing: usize = meters.iter().map(|(_, demand)| demand.full - demand.needed).sum();
        if missing as isize <= self.free_columns() {
            self.grow(Role::Meter, |demand| demand.full);
        }
    }

    /// Widens the columns of `role` toward `target` with the free space, which they share evenly.
    fn grow(&mut self, role: Role, target: fn(&Demand) -> usize) {
        let shown = self.shown();
        for _ in 0..self.free_columns() {
            let can_grow = |(index, demand): &&(usize, Demand)| {
                demand.role == role && self.widths[*index] < Some(target(demand))
            };
            let narrowest =
                shown.iter().filter(can_grow).min_by_key(|(index, _)| self.widths[*index]);
            let Some((index, _)) = narrowest else { return };
            self.widths[*index] = self.widths[*index].map(|width| width + 1);
        }
    }
}

/// Returns a column's width in a table whose names are whole.
fn beside_whole_names(demand: &Demand) -> usize {
    if demand.role == Role::Name { demand.preferred } else { demand.needed }
}

/// Returns a column's width in a table whose names are whole, and whose images have their names.
fn beside_whole_images(demand: &Demand) -> usize {
    if matches!(demand.role, Role::Text | Role::Meter) { demand.needed } else { demand.preferred }
}

/// Places the columns in `available` cells. A column that is left out has no demand, and one that
/// doesn't fit gets no placement.
pub(super) fn place(demands: &[Option<Demand>], available: usize) -> Vec<Option<Placement>> {
    const IMPORTANT: u8 = Column::<()>::IMPORTANT;
    // A name can be as large as a response, and the steps below take time for each cell.
    let limit = |demand: Demand| Demand { needed: demand.needed.min(available), ..demand };
    let mut table = Arrangement {
        demands: demands.iter().map(|demand| demand.map(limit)).collect(),
        widths: vec![None; demands.len()],
        available,
        gap: WIDE_GAP,
    };
    table.admit(0..=0, |_| true);
    let has_important_columns =
        table.admit(1..=IMPORTANT, |table| table.fits(NARROW_GAP, |demand| demand.needed));
    let has_only_tags = !table.fits(WIDE_GAP, beside_whole_images);
    if has_only_tags {
        let images = table.demands.iter_mut().flatten().filter(|demand| demand.role == Role::Image);
        images.for_each(Demand::limit_to_tags);
    }
    if has_important_columns {
        table.admit(IMPORTANT + 1..=u8::MAX, |table| {
            table.fits(WIDE_GAP, |demand| demand.preferred)
        });
    }
    if !table.fits(WIDE_GAP, beside_whole_names) {
        table.gap = NARROW_GAP;
    }

    table.shrink(Role::Text, |demand| demand.needed * 3 / 4);
    table.shrink(Role::Image, |_| 0);
    table.shrink(Role::Name, |_| 0);
    table.shrink(Role::Text, |_| 0);
    table.grow(Role::Image, |demand| demand.widest_tag.min(LONG_TAG_WIDTH));
    for role in [Role::Name, Role::Image, Role::Text] {
        table.grow(role, |demand| demand.preferred);
    }
    table.grow_meters();
    for role in [Role::Name, Role::Fixed, Role::Image, Role::Text] {
        table.grow(role, |demand| demand.full);
    }

    let mut placements = vec![None; demands.len()];
    let mut offset = 0;
    for (index, demand) in table.shown() {
        let width = table.widths[index].unwrap_or(0);
        let has_only_tags = has_only_tags && demand.role == Role::Image;
        placements[index] = Some(Placement { offset, width, has_only_tags });
        offset += demand.width_with_gap(width, table.gap);
    }
    placements
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Returns a column of names, of which each loses `prefix` columns when its prefix is cut.
    fn names(widths: &[usize], prefix: usize) -> Option<Demand> {
        let cell = |whole: &usize| CellWidths {
            whole: *whole,
            min: whole.saturating_sub(prefix).max(1),
            name: Some(NameKind::Object),
            ..CellWidths::default()
        };
        Some(Demand::new(Content::of(&Vec::from_iter(widths.iter().map(cell))), 4, 0, 0, 0))
    }

    fn fixed(width: usize, drop_priority: u8) -> Option<Demand> {
        Some(Demand::new(Content::default(), width, width, width, drop_priority))
    }

    fn widths(demands: &[Option<Demand>], available: usize) -> Vec<usize> {
        place(demands, available).iter().map(|place| place.map_or(0, |place| place.width)).collect()
    }

    #[test]
    fn table_gives_up_minor_columns_then_prefixes_then_important_columns() {
        let demands = [names(&[40], 10), fixed(8, 0), fixed(10, 1), fixed(6, 7)];
        assert_eq!(widths(&demands, 71), [40, 8, 10, 6]);
        assert_eq!(widths(&demands, 61), [40, 8, 10, 0]);
        assert_eq!(widths(&demands, 51), [30, 8, 10, 0]);
        assert_eq!(widths(&demands, 50), [40, 8, 0, 0]);
        assert_eq!(widths(&demands, 30), [20, 8, 0, 0]);
    }

    #[test]
    fn one_long_name_in_twenty_displaces_no_column() {
        let mut lengths = vec![20; 19];
        lengths.push(63);
        assert_eq!(widths(&[names(&lengths, 0), fixed(10, 7)], 40), [27, 10]);
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn names_are_cut_only_when_no_optional_column_or_padding_is_left(
            lengths in prop::collection::vec(4..64_usize, 1..60),
            optional in prop::collection::vec((2..16_usize, 1..9_u8), 0..8),
            available in 20..200_usize,
        ) {
            let mut demands = vec![names(&lengths, 0), fixed(8, 0)];
            demands.extend(optional.iter().map(|(width, priority)| fixed(*width, *priority)));
            let placed: Vec<Placement> = place(&demands, available).into_iter().flatten().collect();
            for pair in placed.windows(2) {
                prop_assert!(pair[0].offset + pair[0].width < pair[1].offset);
            }
            let last = placed[placed.len() - 1];
            prop_assert!(last.offset + last.width < available);
            let cut_names = lengths.iter().filter(|length| **length > placed[0].width).count();
            if cut_names * 20 > lengths.len() {
                prop_assert_eq!(placed.len(), 2);
                prop_assert_eq!(placed[0].width + NARROW_GAP + 8 + MARGIN, available);
            }
        }
    }
}
