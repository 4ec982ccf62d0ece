//! Recognizes the password options of common clients, whose names don't reveal what they are.

/// How a client takes a password on its command line.
#[derive(Clone, Copy)]
enum PasswordOption {
    /// The password is the next word, or is attached to the option.
    WithValue(&'static str),
    /// The password must be attached to the option. A separate word is the name of a database.
    Attached(&'static str),
}

/// Follows the words of a command line, to know which client they are passed to.
#[derive(Default)]
pub(super) struct ClientArguments {
    option: Option<PasswordOption>,
    is_password_next: bool,
    /// True if the last word was an option, whose value may be a host that is named after a client.
    follows_option: bool,
}

impl ClientArguments {
    /// Reads the next word. If it ends with a password, returns the offset at which that starts.
    pub fn find_password(&mut self, word: &str) -> Option<usize> {
        if std::mem::take(&mut self.is_password_next) && !word.starts_with('-') {
            return is_literal(word).then_some(0);
        }
        if matches!(word, "&&" | "||" | "|") {
            self.end_command();
        }

        let Some(option) = self.option else {
            let program = word.rsplit(['/', '(', '`']).next().unwrap_or(word);
            self.option = password_option(program).filter(|_| !self.follows_option);
            // The value of a shell's `-c` is a command.
            self.follows_option = word.starts_with('-') && !word.ends_with(['c', '-']);
            return None;
        };
        let (PasswordOption::WithValue(name) | PasswordOption::Attached(name)) = option;
        let attached = word.strip_prefix(name)?;
        self.is_password_next =
            attached.is_empty() && matches!(option, PasswordOption::WithValue(_));
        is_literal(attached).then_some(name.len())
    }

    pub fn end_command(&mut self) {
        *self = Self::default();
    }
}

fn password_option(program: &str) -> Option<PasswordOption> {
    Some(match program {
        "redis-cli" | "valkey-cli" | "keydb-cli" => PasswordOption::WithValue("-a"),
        "mongo" | "mongosh" | "mongodump" | "mongorestore" | "mongoexport" | "mongoimport"
        | "mongostat" | "cqlsh" | "cypher-shell" | "rabbitmqadmin" => {
            PasswordOption::WithValue("-p")
        }
        "sqlcmd" | "mosquitto_pub" | "mosquitto_sub" => PasswordOption::WithValue("-P"),
        "mysql" | "mysqladmin" | "mysqldump" | "mysqlcheck" | "mariadb" | "mariadb-admin"
        | "mariadb-dump" | "mariadb-check" => PasswordOption::Attached("-p"),
        _ => return None,
    })
}

/// Returns false for a variable or a command substitution, which only shows where a password is.
fn is_literal(word: &str) -> bool {
    let word = word.trim_start_matches(['"', '\'']);
    let is_variable = word.strip_prefix('$').is_some_and(|name| {
        name.starts_with(['(', '{'])
            || name.trim_end_matches('"').chars().all(|c| c.is_ascii_uppercase() || c == '_')
    });
    !word.is_empty() && !is_variable
}
