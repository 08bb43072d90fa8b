//! The words of access rules, with Kafka's numbers and names.

/// An enumeration with the numbers and the names that it has in Kafka.
macro_rules! numbered {
    ($(#[$about:meta])* $name:ident { $($(#[$doc:meta])* $variant:ident = $number:literal, $text:literal;)* }) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $name {
            $($(#[$doc])* $variant,)*
        }

        impl $name {
            /// All of them, in the order of their numbers.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// Kafka's number of it.
            #[must_use]
            pub fn number(self) -> i8 {
                match self {
                    $(Self::$variant => $number,)*
                }
            }

            /// Kafka's name of it.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $text,)*
                }
            }

            /// The one of a number.
            #[must_use]
            pub fn numbered(number: i8) -> Option<Self> {
                Self::ALL.iter().copied().find(|of| of.number() == number)
            }
        }
    };
}

numbered! {
    /// What a rule can be about.
    ResourceType {
        /// A topic.
        Topic = 2, "TOPIC";
        /// A consumer group.
        Group = 3, "GROUP";
        /// The cluster.
        Cluster = 4, "CLUSTER";
        /// A transactional id.
        TransactionalId = 5, "TRANSACTIONAL_ID";
        /// A delegation token.
        DelegationToken = 6, "DELEGATION_TOKEN";
        /// A user, whose tokens somebody makes or sees.
        User = 7, "USER";
    }
}

numbered! {
    /// What somebody may do.
    Operation {
        /// Everything.
        All = 2, "ALL";
        /// Read records; take part in a group.
        Read = 3, "READ";
        /// Write records.
        Write = 4, "WRITE";
        /// Make topics.
        Create = 5, "CREATE";
        /// Delete it.
        Delete = 6, "DELETE";
        /// Change it.
        Alter = 7, "ALTER";
        /// See that it is there.
        Describe = 8, "DESCRIBE";
        /// What only nodes do.
        ClusterAction = 9, "CLUSTER_ACTION";
        /// See its settings.
        DescribeConfigs = 10, "DESCRIBE_CONFIGS";
        /// Change its settings.
        AlterConfigs = 11, "ALTER_CONFIGS";
        /// Write with a producer id.
        IdempotentWrite = 12, "IDEMPOTENT_WRITE";
        /// Make tokens for a user.
        CreateTokens = 13, "CREATE_TOKENS";
        /// See a user's tokens.
        DescribeTokens = 14, "DESCRIBE_TOKENS";
        /// Leave a transaction open for a coordinator outside.
        TwoPhaseCommit = 15, "TWO_PHASE_COMMIT";
    }
}

numbered! {
    /// How a rule names what it is about.
    PatternType {
        /// By its name, or all by `*`.
        Literal = 3, "LITERAL";
        /// By what the names begin with.
        Prefixed = 4, "PREFIXED";
    }
}

numbered! {
    /// Whether a rule gives or takes.
    Permission {
        /// It forbids, whatever others allow.
        Deny = 2, "DENY";
        /// It allows.
        Allow = 3, "ALLOW";
    }
}
