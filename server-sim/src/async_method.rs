//! Implements the methods of an `#[async_trait]` trait in a form that compiles quickly.
//!
//! `#[async_trait]` gives each method a `where` clause with lifetimes. Below such a clause, the compiler does not cache
//! its proofs that a future is `Send` (rust-lang/rust#157595). A method that holds the node then takes a second or more
//! to compile. The server's own traits return a `BoxFuture` instead, and need no macro.

/// Defines one method in an `impl` block that lacks the attribute `#[async_trait]`.
///
/// The first parameter stands for `&self`, and names the implementing type. Each further reference in the parameters
/// needs a lifetime of its own. The body cannot name `Self`.
macro_rules! async_method {
    (
        async fn $name:ident $(<$($lifetime:lifetime),+>)? (
            $this:ident: &$implementor:ty $(, $parameter:ident: $parameter_type:ty)* $(,)?
        ) -> $output:ty $body:block
    ) => {
        fn $name<'this, $($($lifetime,)+)? 'future>(
            &'this self,
            $($parameter: $parameter_type,)*
        ) -> futures::future::BoxFuture<'future, $output>
        where
            'this: 'future,
            $($($lifetime: 'future,)+)?
            Self: 'future,
        {
            // The type of the last parameter implies the same bounds, without a `where` clause.
            fn start<'future, $($($lifetime,)+)?>(
                $this: &'future $implementor,
                $($parameter: $parameter_type,)*
                _: std::marker::PhantomData<&'future ($($(&$lifetime (),)+)?)>,
            ) -> futures::future::BoxFuture<'future, $output> {
                Box::pin(async move { $body })
            }
            start(self, $($parameter,)* std::marker::PhantomData)
        }
    };
}

pub(crate) use async_method;
