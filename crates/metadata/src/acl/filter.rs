//! Filters that select the ACLs to describe or delete.

use thalweg_model::acl::{Operation, PatternType, Permission, ResourceType};

use super::{ALL, Acl};

/// How a filter's name is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PatternFilter {
    /// Matches ACLs of any pattern type that have this name.
    Any,
    /// Matches the ACLs that apply to the named resource, including wildcards and prefixes.
    Match,
    /// Matches ACLs of this pattern type that have this name.
    Only(PatternType),
}

/// Selects ACLs. A field that is `None` matches anything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclFilter {
    /// The resource type.
    pub resource: Option<ResourceType>,
    /// How the name is compared.
    pub pattern: PatternFilter,
    /// The resource name.
    pub name: Option<String>,
    /// The principal.
    pub principal: Option<String>,
    /// The client host.
    pub host: Option<String>,
    /// The operation that is allowed or denied.
    pub operation: Option<Operation>,
    /// Allow or deny.
    pub permission: Option<Permission>,
}

impl AclFilter {
    /// Builds a filter from Kafka's wire codes, where 1 means "any". Returns `None` for an unknown
    /// code.
    #[must_use]
    pub fn from_codes(resource: i8, pattern: i8, operation: i8, permission: i8) -> Option<Self> {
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

    /// Whether the filter selects `acl`.
    #[must_use]
    pub fn matches(&self, acl: &Acl) -> bool {
        fn field_matches<T: PartialEq>(wanted: Option<&T>, found: &T) -> bool {
            wanted.is_none_or(|wanted| wanted == found)
        }
        let text_matches = |wanted: &Option<String>, found: &str| {
            wanted.as_deref().is_none_or(|wanted| wanted == found)
        };
        field_matches(self.resource.as_ref(), &acl.resource)
            && self.matches_name(acl)
            && text_matches(&self.principal, &acl.principal)
            && text_matches(&self.host, &acl.host)
            && field_matches(self.operation.as_ref(), &acl.operation)
            && field_matches(self.permission.as_ref(), &acl.permission)
    }

    fn matches_name(&self, acl: &Acl) -> bool {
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

/// Decodes a wire code: `Some(None)` for "any", `None` for an unknown code.
fn any_or<T>(code: i8, decode: impl Fn(i8) -> Option<T>) -> Option<Option<T>> {
    if code == 1 {
        Some(None)
    } else {
        decode(code).map(Some)
    }
}
