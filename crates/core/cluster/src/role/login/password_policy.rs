//! The rules for new passwords, and the generation of passwords that follow them.

/// The shortest generated password.
const GENERATED_CHARS_MIN: usize = 20;
/// A shorter role name would occur in many good passwords by chance.
const NAME_CHARS_MIN: usize = 4;
/// The characters of each class that a generated password may have. No shell or URL needs to quote them.
const CLASSES: [&str; 4] = [
    "abcdefghijklmnopqrstuvwxyz",
    "ABCDEFGHIJKLMNOPQRSTUVWXYZ",
    "0123456789",
    "-_.",
];

/// The rules for new passwords. The default accepts all.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PasswordPolicy {
    /// The least number of characters.
    pub length_min: usize,
    /// The least number of character classes: lower case, upper case, digits and others.
    pub classes_min: usize,
}

impl PasswordPolicy {
    /// Returns whether there are any rules.
    pub const fn is_enabled(self) -> bool {
        self.length_min > 0 || self.classes_min > 0
    }

    /// Checks a new password of `role`. The error names the rule, and nothing about the password.
    pub fn check(self, role: &str, password: &str) -> Result<(), String> {
        if password.chars().count() < self.length_min {
            return Err(format!(
                "The password must have at least {} characters (password_length_min)",
                self.length_min
            ));
        }
        let classes: [fn(char) -> bool; 4] = [
            char::is_lowercase,
            char::is_uppercase,
            char::is_numeric,
            |character| {
                !(character.is_lowercase() || character.is_uppercase() || character.is_numeric())
            },
        ];
        let class_count = classes
            .into_iter()
            .filter(|class| password.chars().any(*class))
            .count();
        if class_count < self.classes_min {
            return Err(format!(
                "The password must have at least {} of these: lower-case letters, upper-case letters, digits and other characters (password_classes_min)",
                self.classes_min
            ));
        }
        if self.is_enabled()
            && role.chars().count() >= NAME_CHARS_MIN
            && password.to_lowercase().contains(&role.to_lowercase())
        {
            return Err("The password must not contain the name of its role".to_owned());
        }
        Ok(())
    }

    /// Returns a random password of the required length that begins with one character of each required class.
    pub fn generate(self, mut random: impl FnMut() -> u64) -> String {
        let [lower, upper, digits, _] = CLASSES;
        let alphanumeric = [lower, upper, digits].concat();
        let length = GENERATED_CHARS_MIN.max(self.length_min);
        let mut password = String::new();
        for position in 0..length {
            let alphabet = match CLASSES.get(position) {
                Some(class) if position < self.classes_min => *class,
                _ => alphanumeric.as_str(),
            };
            let index = random() % alphabet.len() as u64;
            password.extend(alphabet.chars().nth(index as usize));
        }
        password
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STRICT: PasswordPolicy = PasswordPolicy {
        length_min: 8,
        classes_min: 3,
    };

    #[test]
    fn refusal_names_the_broken_rule() {
        for (password, rule) in [
            ("Abcdef1", "password_length_min"),
            // Characters count, not bytes.
            ("Äöüäöü1", "password_length_min"),
            ("abcdefg1", "password_classes_min"),
            ("my-CLERK-1", "name of its role"),
        ] {
            let refusal = STRICT.check("clerk", password).unwrap_err();
            assert!(refusal.contains(rule), "{password}: {refusal}");
            assert_eq!(PasswordPolicy::default().check("clerk", password), Ok(()));
        }
        for password in ["Abcdefg1", "abc def1", "Äöüäöüä1"] {
            assert_eq!(STRICT.check("abc", password), Ok(()));
        }
    }

    #[test]
    fn generated_password_follows_every_policy() {
        for classes_min in 0..=4 {
            for length_min in [0, 20, 72] {
                let policy = PasswordPolicy {
                    length_min,
                    classes_min,
                };
                // Constant randomness is the worst case for the classes.
                let password = policy.generate(|| 0);
                assert_eq!(password.len(), length_min.max(20));
                assert_eq!(policy.check("clerk", &password), Ok(()));
            }
        }
    }
}
