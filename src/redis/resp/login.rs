//! The login at a server.

/// The user, the password and the database.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Login {
    pub(crate) user: Option<String>,
    pub(crate) password: Option<String>,
    pub(crate) db: i64,
}

impl Login {
    pub(crate) fn user(&self) -> &str {
        self.user.as_deref().unwrap_or("default")
    }

    /// Whether a text contains the user or the password, or the beginning of one, because servers
    /// shorten texts. `default` is no secret.
    pub(super) fn is_in(&self, text: &str) -> bool {
        let user = self.user.as_deref().filter(|user| *user != "default");
        let words = [user, self.password.as_deref()];
        let start = |word: &str| word.chars().take(16).collect::<String>();
        words.into_iter().flatten().any(|word| !word.is_empty() && text.contains(&start(word)))
    }
}
