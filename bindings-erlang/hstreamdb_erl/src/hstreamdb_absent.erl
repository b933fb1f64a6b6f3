%% @private The atom with which a client's results, errors and events show an absent value: `nil' with `native => elixir'.
%%
%% The native library and the inner modules use `undefined'. A term is converted when it is passed to the application.
-module(hstreamdb_absent).

-export([from_options/1, atom/1, convert/2, in_result/2, in_error/2, in_events/2]).

%% Takes the options of a client. It raises no error for invalid ones.
-spec from_options(hstreamdb:options()) -> hstreamdb:absent().
from_options(Options) ->
    case hstreamdb_options:text(native, Options) =:= <<"elixir">> of
        true -> nil;
        false -> undefined
    end.

%% Returns the atom of a client, or of its producer, receipt, consumer, reader or record. A name may lack its handle.
-spec atom(term()) -> hstreamdb:absent().
atom(Target) ->
    case details(Target) of
        #{needs := Client} -> maps:get(absent, details(Client), undefined);
        Details -> maps:get(absent, Details, undefined)
    end.

details(Handle) when is_reference(Handle) ->
    #{absent => hstreamdb_nif:absent_atom(Handle)};
details(#{native := elixir}) ->
    #{absent => nil};
details(#{handle := Handle}) ->
    details(Handle);
details({Consumer, Tag}) when is_reference(Consumer), is_reference(Tag) ->
    details(Consumer);
details(Name) ->
    case hstreamdb_names:status(Name) of
        {_IsAlive, Details} -> Details;
        undefined -> #{}
    end.

-spec convert(hstreamdb:absent(), term()) -> term().
convert(undefined, Term) -> Term;
convert(nil, Term) -> with_nil(Term).

with_nil(undefined) -> nil;
with_nil(Items) when is_list(Items) -> lists:map(fun with_nil/1, Items);
with_nil(Fields) when is_map(Fields) -> maps:map(fun(_Name, Value) -> with_nil(Value) end, Fields);
with_nil({Tag, Content}) when Tag =:= ok; Tag =:= error -> {Tag, with_nil(Content)};
with_nil(Value) -> Value.

%% Converts a whole result for the client of `Target'.
-spec in_result(term(), Result) -> Result | nil.
in_result(Target, Result) -> convert(atom(Target), Result).

%% Converts a result only if it is an error. Others may hold the application's own values.
-spec in_error(term(), Result) -> Result.
in_error(Target, {error, #{kind := _}} = Error) -> in_result(Target, Error);
in_error(_Target, Result) -> Result.

%% Returns a callback that converts its event.
-spec in_events(hstreamdb:absent(), Callback) -> Callback when Callback :: fun((term()) -> term()) | undefined.
in_events(nil, Callback) when Callback =/= undefined -> fun(Event) -> Callback(with_nil(Event)) end;
in_events(_Absent, Callback) -> Callback.
