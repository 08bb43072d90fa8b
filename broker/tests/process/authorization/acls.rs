//! The responses to the requests that manage ACLs.

use thalweg_model::acl::Operation::Read;

use super::fixture::delete_all_acls;
use super::{SecuredBroker, topic};

#[test]
fn a_successful_deletion_has_no_error_messages() {
    let node = SecuredBroker::start(&[]);
    node.grant("alice", &[topic(Read, "orders")]);

    let response = node.call("admin", &delete_all_acls(), 1);
    let result = &response.filter_results[0];
    assert_eq!((result.error_code, &result.error_message), (0, &None));
    let acl = &result.matching_acls[0];
    assert_eq!(&*acl.resource_name, "orders");
    assert_eq!((acl.error_code, &acl.error_message), (0, &None));
}
