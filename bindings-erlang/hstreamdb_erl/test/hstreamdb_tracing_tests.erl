%% Tests the propagation of trace contexts and the telemetry events.
%%
%% The tests need no Hex packages. Modules with the names of `telemetry' and `opentelemetry_api' forward the few calls
%% that the client makes to this module.
-module(hstreamdb_tracing_tests).

-include_lib("eunit/include/eunit.hrl").

-import(hstreamdb_queue, [new/3, start/3, finish/1, await/1, read/3]).

-export([span/3, inject/2, extract/2, detach/1]).

-define(PARENT, <<"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01">>).
-define(OTHER, <<"00-11111111111111111111111111111111-2222222222222222-00">>).
-define(CONTEXT, #{<<"traceparent">> => ?PARENT, <<"tracestate">> => <<"a=1">>}).

span(Name, Metadata, Function) ->
    Test = persistent_term:get(?MODULE),
    Test ! {event, {Name ++ [start], Metadata}},
    %% Like a handler that starts a span.
    [put(otel, Span) || Span <- [get(next_span)], Span =/= undefined],
    try Function() of
        {Result, Final} ->
            Test ! {event, {Name ++ [stop], Final}},
            Result
    catch
        Class:Reason:Stack ->
            Test ! {event, {Name ++ [exception], Metadata#{reason => Reason}}},
            erlang:raise(Class, Reason, Stack)
    end.

inject(otel_propagator_trace_context, []) -> [Pair || is_list(get(otel)), Pair <- get(otel)].

extract(otel_propagator_trace_context, Carrier) ->
    logger:update_process_metadata(#{otel_trace_id => traced}),
    put(otel, Carrier).

detach(Token) -> put(otel, Token).

%% Runs a test while the modules are loaded.
with_modules(Modules, Test) ->
    Load = fun(Module, Functions) ->
        Forms = [{attribute, 1, module, Module}, {attribute, 1, export, Functions} | lists:map(fun forward/1, Functions)],
        {ok, Module, Code} = compile:forms(Forms),
        {module, Module} = code:load_binary(Module, "", Code)
    end,
    maps:foreach(Load, Modules),
    try
        Test()
    after
        [code:delete(Module) andalso code:purge(Module) || Module <- maps:keys(Modules)]
    end.

forward({Name, Arity}) ->
    Arguments = [{var, 1, list_to_atom([$A + Index])} || Index <- lists:seq(1, Arity)],
    Call = {call, 1, {remote, 1, {atom, 1, ?MODULE}, {atom, 1, Name}}, Arguments},
    {function, 1, Name, Arity, [{clause, 1, Arguments, [], [Call]}]}.

only_valid_contexts_count_test() ->
    Parent = fun(Text) -> hstreamdb_trace_context:traceparent(#{attributes => #{<<"traceparent">> => Text}}) end,
    <<"00", Rest/binary>> = ?PARENT,
    [?assertEqual(Text, Parent(Text)) || Text <- [?PARENT, <<"01", Rest/binary, "-more">>]],
    Zero = binary:replace(?OTHER, <<"2">>, <<"0">>, [global]),
    [
        ?assertEqual(undefined, Parent(Text))
     || Text <- [<<>>, Zero, string:uppercase(?PARENT), <<"ff", Rest/binary>>, <<"00", Rest/binary, "-more">>]
    ].

tracing_test_() ->
    hstreamdb_queue:suite([
        {"a handler's appends continue the trace of its record", fun(Url) -> continued(Url, true, ?CONTEXT) end},
        {"without the option, a handler's appends carry no trace context", fun(Url) -> continued(Url, false, #{}) end},
        {"OpenTelemetry holds the context if it is loaded", fun opentelemetry/1},
        {"appends and handler calls emit telemetry events", fun telemetry/1},
        {"a record gets the span that a handler of the event has started", fun started_span/1}
    ]).

attributes(Queue, Stream, Count) -> [Attributes || #{attributes := Attributes} <- read(Queue, Stream, Count)].

continued(Url, Tracing, Expected) ->
    #{client := Client, name := Name, dead := Results} = Queue = new(Url, #{tracing => Tracing}, #{}),
    Contexts = [?CONTEXT, #{}, #{<<"traceparent">> => <<"invalid">>}],
    {ok, _} = hstreamdb:append_many(Client, Name, [{"k", "x", Context} || Context <- Contexts]),
    {ok, Producer} = hstreamdb:producer(Client, Results),
    start(Queue, #{}, fun(_Record) -> element(1, hstreamdb:append(Producer, "k", #{n => 1})) end),
    ?assertEqual([Expected, #{}, #{}], attributes(Queue, Results, 3)),
    finish(Queue).

opentelemetry(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{tracing => true}, #{}),
    Modules = #{opentelemetry => [], otel_ctx => [{detach, 1}], otel_propagator_text_map => [{inject, 2}, {extract, 2}]},
    with_modules(Modules, fun() ->
        put(otel, maps:to_list(?CONTEXT)),
        Records = [{"k", #{n => 1}, #{via => web}}, {"k", #{}, #{traceparent => ?OTHER}}, {"k", #{}, #{traceparent => "?"}}],
        {ok, _} = hstreamdb:append_many(Client, Name, Records, #{codec => structured}),
        erase(otel),
        hstreamdb_queue:append(Queue, [<<"untraced">>]),
        Other = #{<<"traceparent">> => ?OTHER},
        ?assertEqual([maps:merge(?CONTEXT, #{<<"via">> => <<"web">>}), Other, ?CONTEXT, #{}], attributes(Queue, Name, 4)),
        Test = self(),
        start(Queue, #{}, fun(_Record) ->
            Test ! {context, maps:from_list(inject(otel_propagator_trace_context, []))},
            Test ! {logged, is_map_key(otel_trace_id, logger:get_process_metadata())},
            ok
        end),
        ?assertEqual([?CONTEXT, Other, ?CONTEXT, #{}], [await(context) || _ <- lists:seq(1, 4)]),
        ?assertEqual([true, true, true, false], [await(logged) || _ <- lists:seq(1, 4)]),
        <<Ids:53/binary, "01">> = ?PARENT,
        [
            ?assertEqual(
                [{<<"traceparent">>, <<Ids/binary, Known/binary>>}],
                hstreamdb_broadway:with_trace(#{metadata => #{attributes => #{<<"traceparent">> => <<Ids/binary, Flags/binary>>}}}, fun() ->
                    get(otel)
                end)
            )
         || {Flags, Known} <- [{<<"03">>, <<"01">>}, {<<"02">>, <<"00">>}]
        ],
        finish(Queue)
    end).

telemetry(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{}, #{}),
    {ok, Producer} = hstreamdb:producer(Client, Name),
    persistent_term:put(?MODULE, self()),
    Expect = fun(Operation, Metadata, End, Extra) ->
        ?assertEqual({[hstreamdb, Operation, start], Metadata}, await(event)),
        ?assertEqual({[hstreamdb, Operation, End], maps:merge(Metadata, Extra)}, await(event))
    end,
    with_modules(#{telemetry => [{span, 3}]}, fun() ->
        {ok, _} = hstreamdb:append(Producer, {"k", "ok", ?CONTEXT}),
        Expect(send, #{stream => Name, count => 1, traceparent => ?PARENT}, stop, #{result => ok}),
        {error, Error} = hstreamdb:append_many(Client, "missing", [{"k", "a"}, {"k", "b"}]),
        Expect(send, #{stream => <<"missing">>, count => 2}, stop, #{result => error, error => Error}),
        {error, Refusal} = hstreamdb:append_many(Client, Name, [{"k", none}], #{codec => structured}),
        Expect(send, #{stream => Name, count => 1}, stop, #{result => error, error => Refusal}),
        {ok, _} = hstreamdb:append(Producer, "k", "raise"),
        Expect(send, #{stream => Name, count => 1}, stop, #{result => ok}),
        start(Queue, #{}, fun(#{payload := <<"ok">>}) -> ok end),
        Expect(process, #{subscription => Name, stream => Name, count => 1, traceparent => ?PARENT}, stop, #{result => ok}),
        Expect(process, #{subscription => Name, stream => Name, count => 1}, exception, #{reason => function_clause}),
        finish(Queue)
    end).

started_span(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{tracing => true}, #{}),
    persistent_term:put(?MODULE, self()),
    with_modules(#{telemetry => [{span, 3}], opentelemetry => [], otel_propagator_text_map => [{inject, 2}]}, fun() ->
        put(next_span, maps:to_list(?CONTEXT)),
        hstreamdb_queue:append(Queue, [<<"x">>])
    end),
    ?assertMatch([{[_, send, start], _}, {[_, send, stop], #{traceparent := ?PARENT}}], [await(event), await(event)]),
    ?assertEqual([?CONTEXT], attributes(Queue, Name, 1)),
    ok = hstreamdb:close(Client).
