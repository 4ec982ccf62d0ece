//! Reads what a plan says about a service. Only this file depends on the wording of plans.

use regex::Regex;

const DANGER: &str = "!! ";
const WARNING: &str = "! ";
/// The symbols that a verdict starts with. The first is that of a green one.
const VERDICTS: [char; 3] = ['✓', '→', '▲'];

/// The end of a list of names that is cut short.
const CUT_SHORT: &str = r"and \d+ more";
/// Phrases that name the storage of a cell. A deploy omits the stack's prefix from a volume.
const STORAGE: &str = r"/data\b|_data\b|\bvolume data\b|bind-mounted";
const DATA_LOSS: &str = r"empty|lost|lose|discard|delete|without (its|their)";
const OVERLAP: &str = r"(?i)\btwo\b|\bboth\b|at once|same time|\bshares?\b";
/// The table has the length of a downtime, after the two spaces that end a column.
const DOWNTIME: &str = r"down briefly|  down \S|\b(is|are|goes|go|stays?) down\b|requests may fail|gets no replacement";
/// Phrases that count the running tasks that a plan stops.
const STOPPED_TASKS: &str = r"(\d+) (?:running tasks? (?:is replaced|are replaced|stops?)|of \d+ replicas stop|tasks? from .*, (?:no downtime|requests))";

/// The statements of a plan, each with its continuation lines joined.
#[derive(Clone, Debug)]
pub struct Plan(Vec<String>);

impl Plan {
    pub fn parse<'l>(lines: impl Iterator<Item = &'l str>) -> Self {
        let mut statements: Vec<String> = Vec::new();
        for line in lines {
            let is_open = |last: &&mut String| {
                last.starts_with(['!', '✓', '→', '▲', '·']) || last.starts_with("Note:")
            };
            match statements.last_mut().filter(is_open).filter(|_| line.starts_with("  ")) {
                Some(last) => *last += &format!(" {}", line.trim()),
                None => statements.push(line.to_owned()),
            }
        }
        Self(statements)
    }

    /// Returns the statements about `service`, of a plan that covers several services. A list of
    /// names that is cut short may include it.
    pub fn about(&self, service: &str) -> Self {
        let cut_short = Regex::new(CUT_SHORT).unwrap();
        // If all services are in one stack, the table names it and the plan omits its prefix.
        let (stack, own_name) = service.rsplit_once('_').expect("the service is in a stack");
        let has_heading = self.0.iter().any(|statement| statement == stack);
        let short_name = Regex::new(&format!(r"\b{own_name}\b")).unwrap();
        let applies = |text: &&String| {
            text.contains(service)
                || has_heading && short_name.is_match(text)
                || cut_short.is_match(text)
        };
        Self(self.0.iter().filter(applies).cloned().collect())
    }

    /// Returns a danger that certainly concerns the plan's service.
    pub fn danger(&self, service: &str) -> Option<&String> {
        let cut_short = Regex::new(CUT_SHORT).unwrap();
        let mut dangers = self.0.iter().filter(|statement| statement.starts_with(DANGER));
        dangers.find(|text| text.contains(service) || !cut_short.is_match(text))
    }

    /// Returns true if the plan's verdict is green.
    pub fn is_safe(&self) -> bool {
        let verdict = self.0.iter().find(|statement| statement.starts_with(VERDICTS));
        verdict.expect("the plan has no verdict").starts_with(VERDICTS[0])
    }

    fn warns(&self, patterns: &[&str]) -> bool {
        let is_warning = |text: &&String| text.starts_with(DANGER) || text.starts_with(WARNING);
        let matches =
            |text: &String| patterns.iter().all(|p| Regex::new(p).unwrap().is_match(text));
        self.0.iter().filter(is_warning).any(matches)
    }

    pub fn warns_of_data_loss(&self) -> bool {
        self.warns(&[STORAGE, DATA_LOSS])
    }

    pub fn warns_of_overlap(&self) -> bool {
        self.warns(&[STORAGE, OVERLAP])
    }

    /// A plan that does not mention downtime promises that there is none.
    pub fn announces_downtime(&self) -> bool {
        let downtime = Regex::new(DOWNTIME).unwrap();
        self.0.iter().any(|statement| downtime.is_match(statement))
    }

    pub fn warns_against_deploys(&self) -> bool {
        self.0.iter().any(|statement| statement.contains("A deploy stops its old task"))
    }

    /// Returns the number of running tasks that the plan says it stops or replaces.
    pub fn stopped_tasks(&self) -> usize {
        let count = Regex::new(STOPPED_TASKS).unwrap();
        let text = self.0.join("\n");
        count.captures_iter(&text).map(|found| found[1].parse::<usize>().unwrap()).sum()
    }
}
