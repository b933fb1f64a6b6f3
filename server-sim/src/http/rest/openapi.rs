//! Generates the OpenAPI document from the handlers.

use crate::http::context::HttpContext;
use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use utoipa::OpenApi;
use utoipa::openapi::schema::{ArrayBuilder, Schema, Type};
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{Content, ObjectBuilder, Ref, RefOr, Required, ResponseBuilder};
use utoipa_axum::router::OpenApiRouter;

/// The rule for resource names. It is not a pattern, because that would need `\p`, which Python and other
/// languages lack.
const NAME_DESCRIPTION: &str = "Letters, digits, `-` and `_`; the first is a letter.";
/// Maximum name length.
const MAX_NAME_LEN: usize = 255;

#[derive(OpenApi)]
#[openapi(
    info(title = "HStreamDB", description = "The REST API of a node. A token is required if the server is configured with tokens."),
    components(schemas(crate::http::problem::Problem, super::cluster::Interval)),
    tags(
        (name = "Streams"), (name = "Records"), (name = "Subscriptions"), (name = "Queues"), (name = "Consuming"),
        (name = "Connectors"), (name = "Queries"), (name = "Cluster"),
    )
)]
struct ApiDoc;

/// The serialised document.
#[derive(Debug, Clone)]
pub(super) struct Document(Bytes);

impl IntoResponse for Document {
    fn into_response(self) -> Response {
        ([(CONTENT_TYPE, "application/json")], self.0).into_response()
    }
}

/// Splits the routes into a router and its OpenAPI document.
pub(super) fn described(calls: OpenApiRouter<HttpContext>) -> (Router<HttpContext>, Document) {
    let (router, document) = OpenApiRouter::with_openapi(ApiDoc::openapi()).merge(calls).split_for_parts();
    (router, Document(finished(document).into()))
}

/// Adds `[]` to the forms of an optional body, which is a choice between `null` and an object. Every other
/// body needs a field, so `[]` is not valid there.
fn allow_empty_array(content: &mut RefOr<Content>) {
    if let RefOr::T(content) = content
        && let Some(RefOr::T(Schema::OneOf(forms))) = &mut content.schema
    {
        let empty = ArrayBuilder::new().items(ObjectBuilder::new()).max_items(Some(0));
        forms.items.push(empty.description(Some("The same as `{}`. PHP and Lua encode it this way.")).into());
    }
}

/// Adds what all operations share (name rules, the error response and authentication) and serialises the
/// document.
fn finished(mut document: utoipa::openapi::OpenApi) -> Vec<u8> {
    document.info.version = env!("CARGO_PKG_VERSION").to_owned();
    let problem = || {
        let content = Content::new(Some(Ref::from_schema_name("Problem")));
        RefOr::T(ResponseBuilder::new().description("Error").content("application/json", content).build())
    };
    for item in document.paths.paths.values_mut() {
        let operations = [&mut item.get, &mut item.post, &mut item.delete, &mut item.patch];
        for operation in operations.into_iter().flatten() {
            for parameter in operation.parameters.iter_mut().flatten() {
                if let RefOr::T(parameter) = parameter
                    && ["stream", "subscription", "connector", "query"].contains(&parameter.name.as_str())
                {
                    let name =
                        ObjectBuilder::new().schema_type(Type::String).description(Some(NAME_DESCRIPTION));
                    let name = name.min_length(Some(1)).max_length(Some(MAX_NAME_LEN));
                    parameter.schema = Some(name.into());
                }
            }
            if let Some(RefOr::T(body)) = &mut operation.request_body
                && body.required != Some(Required::True)
            {
                body.content.values_mut().for_each(allow_empty_array);
            }
            operation.responses.responses.entry("default".to_owned()).or_insert_with(problem);
        }
    }
    let token = SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer));
    document.components.get_or_insert_default().add_security_scheme("token", token);
    document.security =
        Some(vec![SecurityRequirement::default(), SecurityRequirement::new("token", [""; 0])]);
    // Serialisation fails only for maps with non-string keys, and there are none.
    serde_json::to_vec(&document).unwrap_or_default()
}
