//! Requests that name the edition.

use hstreamdb_proto::metadata::EDITION;
use tonic::Request;

pub fn with_edition<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(EDITION, 2027_u16.into());
    request
}
