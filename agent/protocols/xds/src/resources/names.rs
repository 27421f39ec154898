//! The names of routes, clusters and endpoints.
//!
//! | name | meaning |
//! |---|---|
//! | `orders` | the service; as a cluster, what the caller gets by its labels alone |
//! | `orders~testers` | the cluster for calls whose headers select the route `testers` |
//! | `orders~*` | the cluster for calls whose headers select no route |
//! | `a~b~` | like `orders`, for the service `a~b` |

use model::Name;

/// Stands between a service and a route. The names of routes cannot contain it.
pub(crate) const SEPARATOR: char = '~';

/// The parts of a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ResourceName<'a> {
    pub(crate) service: &'a str,
    /// Empty if the caller's labels select the route.
    pub(crate) route: &'a str,
}

impl<'a> ResourceName<'a> {
    /// The value of `route` for calls that no route applies to.
    pub(super) const NO_ROUTE: &'static str = "*";

    pub(super) fn of_service(service: &'a str) -> Self {
        Self { service, route: "" }
    }

    pub(crate) fn parse(name: &'a str) -> Self {
        let (service, route) = name.rsplit_once(SEPARATOR).unwrap_or((name, ""));
        Self { service, route }
    }

    pub(super) fn to_name(self) -> Name {
        let Self { service, route } = self;
        if route.is_empty() && !service.contains(SEPARATOR) {
            return service.into();
        }
        format!("{service}{SEPARATOR}{route}").into()
    }
}
