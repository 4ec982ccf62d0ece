//! A macro for enums that mirror string values in the Docker API.

/// Defines an enum of API strings that preserves unknown values.
///
/// A newer engine may return values that skep does not know. These go into the `Other` variant, so
/// that they are not lost and do not cause a whole list to fail.
macro_rules! open_enum {
    ($(#[$doc:meta])* $name:ident { $($(#[$vdoc:meta])* $variant:ident = $value:literal),+ $(,)? }) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum $name {
            $($(#[$vdoc])* $variant,)+
            /// A value that this version of skep does not recognize. A thin pointer keeps the enum
            /// small, which matters because every task has two states.
            Other(std::sync::Arc<String>),
        }

        impl $name {
            /// Parses the API value.
            pub fn from_api(value: &str) -> Self {
                match value {
                    $($value => Self::$variant,)+
                    other => Self::Other(other.to_owned().into()),
                }
            }

            /// Returns the API value.
            pub fn as_str(&self) -> &str {
                match self {
                    $(Self::$variant => $value,)+
                    Self::Other(value) => value,
                }
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.as_str())
            }
        }

        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.as_str())
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                <String as serde::Deserialize>::deserialize(deserializer)
                    .map(|value| Self::from_api(&value))
            }
        }
    };
}

pub(super) use open_enum;
