//! The terminal's size, the `---MORE---` paging prompt and the prompt for a confirmation.

use quorate_types::sync::lock;
use rustyline::DefaultEditor;
use rustyline::error::ReadlineError;
use std::sync::Mutex;

/// The terminal attached to standard output. It is initialized on first use.
#[derive(Default)]
pub(crate) struct Terminal {
    editor: Mutex<Option<DefaultEditor>>,
}

impl Terminal {
    /// Returns the width in columns.
    pub(crate) fn columns(&self) -> Option<usize> {
        self.with_editor(DefaultEditor::dimensions)
            .flatten()
            .map(|(columns, _)| usize::from(columns))
            .filter(|columns| *columns > 0)
    }

    /// Returns the height in lines.
    pub(crate) fn height(&self) -> Option<usize> {
        self.with_editor(DefaultEditor::dimensions)
            .flatten()
            .map(|(_, lines)| usize::from(lines))
    }

    /// Shows the paging prompt and blocks until a line is entered. Returns false for `q`, end of input
    /// or an interrupt.
    pub(crate) fn wants_more(&self) -> bool {
        let answer = self.with_editor(|editor| editor.readline("---MORE---"));
        match answer {
            Some(Ok(line)) => !line.trim().to_ascii_lowercase().starts_with('q'),
            Some(Err(ReadlineError::Interrupted | ReadlineError::Eof)) => false,
            // The prompt is unavailable, so continue.
            Some(Err(_)) | None => true,
        }
    }

    /// Blocks until a line is entered, and returns whether it is `y` or `yes`.
    pub(crate) fn confirms(&self) -> bool {
        let answer = self.with_editor(|editor| editor.readline("Continue? [y/N] "));
        matches!(answer, Some(Ok(line)) if matches!(line.trim().to_ascii_lowercase().as_str(), "y" | "yes"))
    }

    fn with_editor<T>(&self, ask: impl FnOnce(&mut DefaultEditor) -> T) -> Option<T> {
        let mut editor = lock(&self.editor);
        if editor.is_none() {
            *editor = DefaultEditor::new().ok();
        }
        editor.as_mut().map(ask)
    }
}
