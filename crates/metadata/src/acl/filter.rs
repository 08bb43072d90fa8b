//! Which rules somebody asks for, or wants gone.

use thalweg_model::acl::{Operation, PatternType, Permission, ResourceType};

use super::{ALL, Acl};

/// How a filter's name is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PatternFilter {
    /// With the names of all rules.
    Any,
    /// Rules that are about the one of this name.
    Match,
    /// With the names of rules of this kind.
    Only(PatternType),
}

/// What rules are like; what is not said may be anything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclFilter {
    /// What they are about.
    pub resource: Option<ResourceType>,
    /// How the name is compared.
    pub pattern: PatternFilter,
    /// The name.
    pub name: Option<String>,
    /// For whom they are.
    pub principal: Option<String>,
    /// From where.
    pub host: Option<String>,
    /// What they allow or forbid.
    pub operation: Option<Operation>,
    /// Which of both.
    pub permission: Option<Permission>,
}

impl AclFilter {
    /// A filter with Kafka's numbers, where 1 is anything; nothing if one of them means nothing.
    #[must_use]
    pub fn numbered(resource: i8, pattern: i8, operation: i8, permission: i8) -> Option<Self> {
        Some(Self {
            resource: any_or(resource, ResourceType::numbered)?,
            pattern: match pattern {
                1 => PatternFilter::Any,
                2 => PatternFilter::Match,
                other => PatternFilter::Only(PatternType::numbered(other)?),
            },
            name: None,
            principal: None,
            host: None,
            operation: any_or(operation, Operation::numbered)?,
            permission: any_or(permission, Permission::numbered)?,
        })
    }

    /// Whether a rule is like this.
    #[must_use]
    pub fn takes(&self, acl: &Acl) -> bool {
        fn is<T: PartialEq>(wanted: Option<&T>, found: &T) -> bool {
            wanted.is_none_or(|wanted| wanted == found)
        }
        let says = |wanted: &Option<String>, found: &str| {
            wanted.as_deref().is_none_or(|wanted| wanted == found)
        };
        is(self.resource.as_ref(), &acl.resource)
            && self.names(acl)
            && says(&self.principal, &acl.principal)
            && says(&self.host, &acl.host)
            && is(self.operation.as_ref(), &acl.operation)
            && is(self.permission.as_ref(), &acl.permission)
    }

    fn names(&self, acl: &Acl) -> bool {
        let name = self.name.as_deref();
        match self.pattern {
            PatternFilter::Any => name.is_none_or(|name| name == &*acl.name),
            PatternFilter::Only(pattern) => {
                pattern == acl.pattern && name.is_none_or(|name| name == &*acl.name)
            }
            PatternFilter::Match => name.is_none_or(|name| match acl.pattern {
                PatternType::Literal => name == &*acl.name || &*acl.name == ALL,
                PatternType::Prefixed => name.starts_with(&*acl.name),
            }),
        }
    }
}

/// What a number means; twice nothing if it is anything, once if it means nothing.
fn any_or<T>(number: i8, known: impl Fn(i8) -> Option<T>) -> Option<Option<T>> {
    if number == 1 {
        Some(None)
    } else {
        known(number).map(Some)
    }
}
