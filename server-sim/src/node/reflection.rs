//! gRPC reflection, with which tools such as grpcurl discover the services of the client ports.

use hstreamdb_proto::internal::PUBLIC_DESCRIPTORS;
use std::sync::LazyLock;
use tonic::service::Routes;
use tonic_reflection::pb::{v1, v1alpha};
use tonic_reflection::server::Builder;

/// Many tools still use the alpha version.
pub(super) const SERVICES: [&str; 2] =
    [v1::server_reflection_server::SERVICE_NAME, v1alpha::server_reflection_server::SERVICE_NAME];

/// Returns the routes of [`SERVICES`].
pub(super) fn routes() -> Routes {
    // The nodes of one process share the decoded descriptors.
    static ROUTES: LazyLock<Routes> = LazyLock::new(build);
    ROUTES.clone()
}

fn build() -> Routes {
    let builder = || {
        Builder::configure()
            .register_encoded_file_descriptor_set(PUBLIC_DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    let valid = "the descriptors are generated from valid files";
    Routes::new(builder().build_v1().expect(valid)).add_service(builder().build_v1alpha().expect(valid))
}
