//! Checks that `src/generated` matches the `.proto` files.
//!
//! The generated code is committed, because the generator crates take longer to build than the client itself.

use prost::Message as _;
use std::path::Path;

const UPSTREAM: &str = "hstream/server/api.proto";
const EXTENSIONS: &str = "hstream/extension/service.proto";

/// Generates the expected files in `folder`.
fn generated(folder: &Path) -> Result<(), Box<dyn std::error::Error>> {
    let published = protox::compile([UPSTREAM], ["."])?;
    std::fs::write(folder.join("descriptors.bin"), published.encode_to_vec())?;
    // Payloads stay slices of the received buffer instead of being copied into vectors.
    let written = || tonic_prost_build::configure().bytes(".").out_dir(folder).emit_rerun_if_changed(false);
    written().compile_fds(published)?;
    // Compile our extensions separately, to keep them out of the upstream descriptors.
    let ours = || written().extern_path(".hstream.server", "crate::api");
    ours().compile_fds(protox::compile(
        ["hstream/internal/statistics.proto", "hstream/internal/table_rows.proto"],
        ["."],
    )?)?;
    let management = [
        "hstream/management/stream.proto",
        "hstream/management/subscription.proto",
        "hstream/management/queue.proto",
        "hstream/management/job.proto",
        "hstream/management/findings.proto",
        "hstream/management/connector.proto",
    ];
    ours().compile_fds(protox::compile(management, ["."])?)?;
    // The stubs are hidden, because each new RPC would break implementations of the server trait.
    let internal = [
        "ExecuteRequest",
        "ExecuteResponse",
        "ExecuteWithParametersRequest",
        "BatchAnnotations",
        "AnnotatedBatch",
        "AnnotatedOutcome",
        "AppendAnnotatedRequest",
        "AppendAnnotatedResponse",
        "DuplicateRecord",
    ];
    internal
        .iter()
        .fold(ours(), |ours, name| {
            ours.message_attribute(format!("hstream.extension.{name}"), "#[doc(hidden)]")
        })
        .extern_path(".hstream.management", "crate::management")
        .client_mod_attribute("hstream.extension", "#[doc(hidden)]")
        .server_mod_attribute("hstream.extension", "#[doc(hidden)]")
        .compile_fds(protox::compile([EXTENSIONS], ["."])?)?;
    let public = protox::compile([UPSTREAM, EXTENSIONS], ["."])?;
    std::fs::write(folder.join("public_descriptors.bin"), public.encode_to_vec())?;
    let connectors = protox::compile(["hstream/extension/connector.proto"], ["."])?;
    std::fs::write(folder.join("connector_descriptors.bin"), connectors.encode_to_vec())?;
    for service in ["hstream.server.rs", "hstream.extension.rs", "hstream.internal.rs"] {
        let file = folder.join(service);
        std::fs::write(&file, with_shared_unary_calls(&std::fs::read_to_string(&file)?))?;
    }
    Ok(())
}

/// Rewrites unary calls to use `src/unary.rs`. The code of each call begins with its codec.
fn with_shared_unary_calls(code: &str) -> String {
    const CODEC: &str = "let codec = tonic_prost::ProstCodec::default();";
    const CALLS: [(&str, &str); 2] = [
        (
            "self.inner.unary(req, path, codec).await",
            "crate::unary::response(self.inner.unary(crate::unary::request(req), path, codec).await?)",
        ),
        ("grpc.unary(method, req)", "grpc.unary(crate::unary::Handler::of(method), req)"),
    ];
    let mut parts = code.split(CODEC);
    let head = parts.next().unwrap_or_default().to_owned();
    parts.fold(head, |code, call| match CALLS.iter().find(|(typed, _)| call.contains(typed)) {
        Some((typed, shared)) => code + "let codec = crate::unary::Untyped;" + &call.replace(typed, shared),
        None => code + CODEC + call,
    })
}

#[test]
fn the_generated_code_is_that_of_the_protocol() {
    let dir = tempfile::tempdir().unwrap();
    generated(dir.path()).unwrap();
    let mut outdated = Vec::new();
    for entry in std::fs::read_dir(dir.path()).unwrap() {
        let (made, name) = entry.map(|entry| (entry.path(), entry.file_name())).unwrap();
        let kept = Path::new("src/generated").join(&name);
        if std::fs::read(&made).unwrap() != std::fs::read(&kept).unwrap_or_default() {
            std::fs::copy(&made, &kept).unwrap();
            outdated.push(name);
        }
    }
    assert!(
        outdated.is_empty(),
        "written anew, to be committed with the .proto text: {outdated:?} in proto/src/generated"
    );
}
