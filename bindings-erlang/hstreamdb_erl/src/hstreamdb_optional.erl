%% @private Calls libraries that are not dependencies. A direct call would fail xref and Dialyzer in projects that lack
%% them.
-module(hstreamdb_optional).

-export([call/3]).

-spec call(module(), atom(), [term()]) -> term().
call(Module, Function, Arguments) -> apply(Module, Function, Arguments).
