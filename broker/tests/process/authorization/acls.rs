//! The responses to the requests that manage ACLs.

use thalweg_model::acl::Operation::Read;
use thalweg_wire::messages::DeleteAclsRequest;
use thalweg_wire::messages::delete_acls_request::DeleteAclsFilter;

use super::{SecuredBroker, topic};

#[test]
fn a_successful_deletion_has_no_error_messages() {
    const ANY: i8 = 1;
    let node = SecuredBroker::start(&[]);
    node.grant("alice", &[topic(Read, "orders")]);

    let filters = vec![DeleteAclsFilter {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    }];
    let response = node.call("admin", &DeleteAclsRequest { filters }, 1);
    let result = &response.filter_results[0];
    assert_eq!((result.error_code, &result.error_message), (0, &None));
    let acl = &result.matching_acls[0];
    assert_eq!(&*acl.resource_name, "orders");
    assert_eq!((acl.error_code, &acl.error_message), (0, &None));
}
