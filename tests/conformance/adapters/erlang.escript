#!/usr/bin/env escript
%% The Erlang adapter: exposes the application's public API as JSON lines.
-mode(compile).
-export([init/1, handle_record/2]).

-define(CLOSE_MS, 20000).
%% Maximum wait of one poll of a server-side reader.
-define(WAIT_MS, 100).
-define(SAMPLE, #{
    count => integer,
    big => integer,
    huge => integer,
    ratio => float,
    price => decimal,
    at => timestamp,
    id => uuid,
    tags => [string],
    note => {optional, string}
}).

main(_) ->
    true = code:add_path("../../bindings-erlang/_build/default/lib/hstreamdb_erl/ebin"),
    %% The answers use standard output.
    ok = logger:remove_handler(default),
    ok = logger:add_handler(default, logger_std_h, #{config => #{type => standard_error}}),
    ok = io:setopts(standard_io, [binary, {encoding, latin1}]),
    work = ets:new(work, [named_table, public, ordered_set]),
    loop(#{}).

loop(State) ->
    %% Read bytes: io:get_line would encode the characters a second time.
    case file:read_line(standard_io) of
        eof ->
            ok;
        {ok, Line} ->
            {Command, _} = decode(skip(Line)),
            {Answer, Next} = run(maps:get(<<"do">>, Command), Command, State),
            ok = file:write(standard_io, [encode(answer(Answer)), $\n]),
            loop(Next)
    end.

answer(ok) ->
    #{<<"ok">> => #{}};
answer({ok, Ok}) ->
    #{<<"ok">> => Ok};
answer({error, #{kind := Kind, code := Code, may_have_been_applied := Applied, message := Message} = Error}) ->
    Position =
        case Error of
            #{position := {Line, Column}} -> [Line, Column];
            _ -> undefined
        end,
    #{
        <<"error">> => #{
            <<"kind">> => atom_to_binary(Kind),
            <<"code">> => Code,
            <<"sqlstate">> => maps:get(sqlstate, Error, undefined),
            <<"position">> => Position,
            <<"may_have_been_applied">> => Applied,
            <<"message">> => Message
        }
    }.

run(<<"connect">>, #{<<"url">> := Url} = Command, State) ->
    keep(client, hstreamdb:connect(Url, maps:get(<<"options">>, Command, #{})), State#{url => Url});
run(<<"together">>, #{<<"connections">> := Connections, <<"command">> := Command}, #{url := Url} = State) ->
    {{ok, #{<<"answers">> => together(Url, Connections, Command)}}, State};
run(<<"producer">>, #{<<"stream">> := Stream, <<"options">> := Options}, State) ->
    keep(producer, hstreamdb:producer(client(State), Stream, Options), State);
run(<<"append">>, #{<<"records">> := Records}, #{producer := Producer} = State) ->
    {with(hstreamdb:append_many(Producer, pairs(Records)), fun(Ids) -> #{<<"ids">> => ids(Ids)} end), State};
run(<<"append_unawaited">>, #{<<"records">> := Records, <<"close">> := Close} = Command, State) ->
    %% An append on the client blocks its process.
    Start = fun
        (Pair) when is_map_key(<<"stream">>, Command) ->
            Appended = hstreamdb:append_many(client(State), maps:get(<<"stream">>, Command), [Pair], #{}),
            fun() -> Appended end;
        (Pair) ->
            {ok, Receipt} = hstreamdb:append_async(maps:get(producer, State), [Pair]),
            fun() -> hstreamdb:await(Receipt) end
    end,
    Started = lists:map(Start, pairs(Records)),
    Close andalso (ok = hstreamdb:close(client(State), ?CLOSE_MS)),
    Results = [Await() || Await <- Started],
    case [Error || {error, _} = Error <- Results] of
        [] -> {{ok, #{<<"ids">> => ids([Id || {ok, [Id]} <- Results])}}, State};
        [Error | _] -> {Error, State}
    end;
run(<<"append_sequenced">>, #{<<"sequences">> := Sequences, <<"singly">> := true}, #{producer := Producer} = State) ->
    Results = [hstreamdb:append_with_sequence(Producer, N, #{n => N}, binary_to_integer(N)) || N <- Sequences],
    {{ok, #{<<"duplicates">> => [hstreamdb:is_duplicate(Id) || {ok, Id} <- Results]}}, State};
run(<<"append_sequenced">>, #{<<"sequences">> := Sequences}, #{producer := Producer} = State) ->
    Numbers = lists:map(fun binary_to_integer/1, Sequences),
    Appended = hstreamdb:append_many(Producer, [{N, #{n => N}} || N <- Sequences], #{sequences => Numbers}),
    {with(Appended, fun(Ids) -> #{<<"duplicates">> => lists:map(fun hstreamdb:is_duplicate/1, Ids)} end), State};
run(<<"append_annotated">>, #{<<"records">> := Records} = Command, #{producer := Producer} = State) ->
    Column = fun(Name) -> [maps:get(Name, Record, undefined) || Record <- Records] end,
    Pairs = lists:zip(Column(<<"key">>), Column(<<"text">>)),
    Times = [if is_binary(Ms) -> binary_to_integer(Ms); true -> Ms end || Ms <- Column(<<"deliver_at">>)],
    Options = #{idempotency_keys => Column(<<"idempotency_key">>), deliver_at => Times, delay_ms => Column(<<"delay_ms">>)},
    One = fun({{Key, Text}, Time, Record}) ->
        Given = maps:with([<<"idempotency_key">>, <<"delay_ms">>], Record),
        {ok, Id} = hstreamdb:append(Producer, Key, Text, Given#{deliver_at => Time}),
        Id
    end,
    Appended =
        case Command of
            #{<<"stream">> := Stream} -> hstreamdb:append_many(client(State), Stream, Pairs, Options);
            #{<<"singly">> := true} -> {ok, lists:map(One, lists:zip3(Pairs, Times, Records))};
            _ -> hstreamdb:append_many(Producer, Pairs, Options)
        end,
    {with(Appended, fun(Ids) -> #{<<"duplicates">> => lists:map(fun hstreamdb:is_duplicate/1, Ids)} end), State};
run(<<"append_within">>, #{<<"timeout_ms">> := TimeoutMs}, #{producer := Producer} = State) ->
    case hstreamdb:append(Producer, <<>>, <<"late">>, #{timeout_ms => TimeoutMs}) of
        {error, #{kind := timeout, may_have_been_applied := Applied}} -> {{ok, #{<<"timed_out">> => true, <<"withdrawn">> => not Applied}}, State};
        _ -> {{ok, #{<<"timed_out">> => false}}, State}
    end;
run(<<"last_sequence">>, _Command, #{producer := Producer} = State) ->
    case hstreamdb:last_sequence(Producer) of
        undefined -> {{ok, #{<<"sequence">> => <<"none">>}}, State};
        Last -> {{ok, #{<<"sequence">> => integer_to_binary(Last)}}, State}
    end;
run(<<"integer">>, #{<<"stream">> := Stream, <<"number">> := Number}, #{producer := Producer} = State) ->
    case hstreamdb:append(Producer, <<>>, #{n => binary_to_integer(Number)}) of
        {ok, Id} ->
            {ok, Reader} = hstreamdb:single_shard_reader(client(State), Stream, #{from => hstreamdb:record_id_to_binary(Id)}),
            {ok, #{<<"n">> := Read}} = hstreamdb:record_to_row(first_record(Reader)),
            {{ok, #{<<"number">> => integer_to_binary(Read)}}, State};
        {error, _} = Error ->
            {Error, State}
    end;
run(<<"close_producer">>, #{<<"records">> := Records, <<"timeout_ms">> := TimeoutMs}, #{producer := Producer} = State) ->
    {ok, Receipt} = hstreamdb:append_async(Producer, pairs(Records)),
    {ok, Report} = hstreamdb:close_producer(Producer, TimeoutMs),
    Shown = shown([acknowledged, failed, unresolved], Report),
    case hstreamdb:await(Receipt) of
        {ok, Ids} ->
            {{ok, Shown#{<<"ids">> => ids(Ids)}}, State};
        {error, _} = Error ->
            #{<<"error">> := Failure} = answer(Error),
            {{ok, Shown#{<<"failure">> => Failure}}, State}
    end;
run(<<"attach">>, #{<<"subscription">> := Id, <<"consumer">> := Name, <<"options">> := Options}, State) ->
    keep({consumer, Name}, hstreamdb:subscribe(client(State), Id, Options), State#{{asked, Name} => false});
run(<<"receive">>, #{<<"consumer">> := Name, <<"timeout_ms">> := TimeoutMs, <<"ack">> := Ack}, State) ->
    Consumer = maps:get({consumer, Name}, State),
    %% A batch that an earlier command requested may still be pending.
    maps:get({asked, Name}, State) orelse (ok = hstreamdb:set_active(Consumer, 1)),
    receive
        {hstreamdb_records, Consumer, #{records := Records} = Batch} ->
            ok = acknowledge(Ack, Batch),
            {{ok, received(Records)}, State#{{asked, Name} => false}};
        {hstreamdb_closed, Consumer, Reason} ->
            {{error, Reason}, State}
    after TimeoutMs -> {{ok, #{<<"records">> => []}}, State#{{asked, Name} => true}}
    end;
run(<<"ack">>, #{<<"consumer">> := Name, <<"ids">> := Ids}, State) ->
    {hstreamdb:ack(maps:get({consumer, Name}, State), [id(Id) || Id <- Ids]), State};
run(<<"nack">>, #{<<"consumer">> := Name, <<"ids">> := Ids, <<"delay_ms">> := DelayMs}, State) ->
    {hstreamdb:nack(maps:get({consumer, Name}, State), [id(Id) || Id <- Ids], DelayMs), State};
run(<<"postpone">>, #{<<"consumer">> := Name, <<"ids">> := Ids, <<"delay_ms">> := DelayMs}, State) ->
    {hstreamdb:postpone(maps:get({consumer, Name}, State), [id(Id) || Id <- Ids], DelayMs), State};
run(<<"extend">>, #{<<"consumer">> := Name, <<"ids">> := Ids}, State) ->
    {hstreamdb:extend(maps:get({consumer, Name}, State), [id(Id) || Id <- Ids]), State};
run(<<"reject">>, #{<<"consumer">> := Name, <<"ids">> := Ids, <<"reason">> := Reason}, State) ->
    {hstreamdb:reject(maps:get({consumer, Name}, State), [id(Id) || Id <- Ids], Reason), State};
run(<<"leave_in_handler">>, #{<<"subscription">> := Id, <<"close">> := Close}, State) ->
    Client = client(State),
    Leave = fun(#{consumer := Consumer} = Record, _Number, Log) ->
        Log(Record),
        case Close of
            true -> hstreamdb:close(Client);
            false -> stop(Consumer)
        end
    end,
    {with(handle(Client, #{subscription => Id}, Leave), fun received/1), State};
run(<<"handle">>, #{<<"subscription">> := Id, <<"options">> := Options, <<"script">> := Script}, State) ->
    Follow = fun(#{payload := Payload, delivery_count := Count, consumer := Consumer}, Number, Log) ->
        Log(iolist_to_binary([Payload, $:, encode(Count)])),
        step(lists:nth(Number, Script), Consumer, Log)
    end,
    Calls = handle(client(State), #{subscription => Id, handler => Options}, Follow),
    {with(Calls, fun(Logged) -> #{<<"calls">> => Logged} end), State};
run(<<"handle_typed">>, #{<<"subscription">> := Id, <<"count">> := Last}, State) ->
    Report = fun(#{value := #{count := Count}, consumer := Consumer}, Number, Log) ->
        Log(Count),
        if
            Number =:= Last -> stop(Consumer);
            true -> ok
        end
    end,
    Options = #{subscription => Id, options => #{codec => ?SAMPLE}, handler => #{retries => 2, on_error => acknowledge}},
    {with(handle(client(State), Options, Report), fun(Counts) -> #{<<"counts">> => Counts} end), State};
run(<<"work">>, #{<<"worker">> := Name} = Command, State) ->
    {ok, State#{{worker, Name} => start_worker(client(State), Command)}};
run(<<"release">>, #{<<"call">> := Call}, State) ->
    {release(Call), State};
run(<<"stop_work">>, #{<<"worker">> := Name, <<"timeout_ms">> := TimeoutMs}, State) ->
    {stop_worker(Name, maps:get({worker, Name}, State), TimeoutMs), State};
run(<<"events">>, _, State) ->
    {{ok, #{<<"events">> => lists:append(ets:match(work, {{event, '_'}, '$1'}))}}, State};
run(<<"typed">>, #{<<"from">> := From, <<"to">> := To}, State) ->
    {ok, Reader} = hstreamdb:stream_reader(client(State), From, #{}),
    {ok, Sample} = hstreamdb:value(first_record(Reader), ?SAMPLE),
    {ok, Producer} = hstreamdb:producer(client(State), To, #{codec => ?SAMPLE}),
    {with(hstreamdb:append(Producer, <<>>, Sample), fun(_) -> #{} end), State};
run(<<"trace">>, #{<<"from">> := From, <<"subscription">> := Id, <<"to">> := To, <<"context">> := Context}, State) ->
    {ok, Client} = hstreamdb:connect(maps:get(url, State), #{tracing => true}),
    {ok, _} = hstreamdb:append_many(Client, From, [{<<>>, <<"request">>, Context}]),
    Reply = fun(#{consumer := Consumer}, _Number, _Log) ->
        {ok, _} = hstreamdb:append_many(Client, To, [{<<>>, <<"reply">>}]),
        stop(Consumer)
    end,
    {ok, []} = handle(Client, #{subscription => Id}, Reply),
    {ok, Reader} = hstreamdb:stream_reader(Client, To, #{}),
    #{attributes := #{<<"traceparent">> := Parent, <<"tracestate">> := TraceState}} = first_record(Reader),
    ok = hstreamdb:close(Client, ?CLOSE_MS),
    [_, TraceId, _, Flags] = binary:split(Parent, <<"-">>, [global]),
    {{ok, #{<<"trace_id">> => TraceId, <<"flags">> => Flags, <<"tracestate">> => TraceState}}, State};
run(<<"detach">>, #{<<"consumer">> := Name}, State) ->
    Report = hstreamdb:unsubscribe(maps:get({consumer, Name}, State), ?CLOSE_MS),
    {with(Report, fun(#{clean := Clean}) -> #{<<"clean">> => Clean} end), maps:remove({consumer, Name}, State)};
run(<<"open_reader">>, #{<<"kind">> := Kind, <<"stream">> := Stream, <<"options">> := Options} = Command, State) ->
    Client = client(State),
    Shard = integer(maps:get(<<"shard_id">>, Command, 0)),
    Opened =
        case Kind of
            <<"shard">> -> hstreamdb:shard_reader(Client, Stream, Shard, Options);
            <<"stream">> -> hstreamdb:stream_reader(Client, Stream, Options);
            <<"single">> -> hstreamdb:single_shard_reader(Client, Stream, Options);
            <<"key">> -> hstreamdb:key_reader(Client, Stream, maps:get(<<"key">>, Command), Options);
            <<"polled">> -> hstreamdb:polled_reader(Client, Stream, Shard, Options#{timeout_ms => ?WAIT_MS});
            <<"by_id">> -> by_id(hstreamdb:create_shard_reader(Client, Stream, Shard, Options))
        end,
    keep(reader, Opened, State#{kind => Kind});
run(<<"read">>, _, #{reader := Reader, kind := <<"polled">>} = State) ->
    {polled(hstreamdb:read_polled(Reader, 10)), State};
run(<<"read">>, _, #{reader := {by_id, Id}} = State) ->
    {polled(hstreamdb:read_shard_reader(client(State), Id, 10, ?WAIT_MS)), State};
run(<<"read">>, #{<<"timeout_ms">> := TimeoutMs}, #{reader := Reader} = State) ->
    case hstreamdb:read(Reader, TimeoutMs) of
        {ok, Records} -> {{ok, (received(Records))#{<<"end">> => false}}, State};
        eof -> {{ok, #{<<"records">> => [], <<"end">> => true}}, State};
        {error, #{kind := timeout}} -> {{ok, #{<<"records">> => [], <<"end">> => false}}, State};
        {error, _} = Error -> {Error, State}
    end;
run(<<"close_reader">>, _, #{reader := {by_id, Id}} = State) ->
    {hstreamdb:delete_shard_reader(client(State), Id), State};
run(<<"close_reader">>, _, #{reader := Reader} = State) ->
    {hstreamdb:close_reader(Reader), State};
run(<<"query">>, #{<<"sql">> := Sql}, State) ->
    keep(rows, hstreamdb:query(client(State), Sql), State);
run(<<"rows">>, #{<<"count">> := Count, <<"timeout_ms">> := TimeoutMs}, #{rows := Rows} = State) ->
    {with(rows(Rows, Count, TimeoutMs, []), fun(Read) -> #{<<"rows">> => plain(Read)} end), State};
run(<<"select">>, #{<<"sql">> := Sql} = Command, State) ->
    Select = fun(Rows) ->
        {ok, Read} = rows(Rows, infinity, infinity, []),
        ok = hstreamdb:close_query(Rows),
        #{columns := Columns} = Info = hstreamdb:query_info(Rows),
        #{records := Records} = maps:get(progress, Info, #{records => 0}),
        #{<<"rows">> => plain(Read), <<"columns">> => Columns, <<"records_read">> => Records}
    end,
    Call =
        case Command of
            #{<<"stored">> := true} -> select;
            #{} -> query
        end,
    {with(hstreamdb:Call(client(State), Sql, maps:get(<<"params">>, Command, [])), Select), State};
run(<<"execute">>, #{<<"sql">> := Sql}, State) ->
    {with(hstreamdb:execute(client(State), Sql), fun(Result) -> plain(maps:with([rows, row_count], Result)) end), State};
run(<<"first_row">>, #{<<"stream">> := Stream}, State) ->
    First = fun(Reader) ->
        {ok, Row} = hstreamdb:record_to_row(first_record(Reader)),
        #{<<"row">> => plain(Row)}
    end,
    {with(hstreamdb:stream_reader(client(State), Stream, #{}), First), State};
run(<<"close_query">>, _, #{rows := Rows} = State) ->
    {hstreamdb:close_query(Rows), State};
run(<<"close">>, _, State) ->
    ok = release(all),
    {hstreamdb:close(client(State), ?CLOSE_MS), State};
run(<<"call">>, Command, State) ->
    {manage(client(State), Command), State}.

first_record(Reader) ->
    {ok, [Record | _]} = hstreamdb:read(Reader, infinity),
    ok = hstreamdb:close_reader(Reader),
    Record.

%% Runs a consumer until it ends, and returns the entries that its handler has logged. `Function' receives each record,
%% the number of the call and the fun that logs. It returns a handler result without the state.
handle(Client, Options, Function) ->
    Adapter = self(),
    Argument = {Function, counters:new(1, []), fun(Entry) -> Adapter ! {logged, Entry} end},
    process_flag(trap_exit, true),
    {ok, Process} = hstreamdb_consumer:start_link(Options#{
        client => Client, module => ?MODULE, argument => Argument, when_refused => stop
    }),
    Logged = logged(Process, []),
    process_flag(trap_exit, false),
    Logged.

logged(Process, Entries) ->
    receive
        {logged, Entry} -> logged(Process, [Entry | Entries]);
        {'EXIT', Process, normal} -> {ok, lists:reverse(Entries)};
        {'EXIT', Process, {shutdown, Error}} -> {error, Error}
    end.

init(Argument) -> {ok, Argument}.

%% The state would lose the count of a call that raises an exception.
handle_record(Record, {Function, Calls, Log} = State) ->
    ok = counters:add(Calls, 1, 1),
    case Function(Record, counters:get(Calls, 1), Log) of
        ok -> {ok, State};
        {Tag, Detail} -> {Tag, Detail, State}
    end.

step(<<"ok">>, _, _) -> ok;
step(<<"fail">>, _, _) -> error("bad record");
step(<<"nack">>, _, _) -> {nack, 100};
step(<<"reject">>, _, _) -> {reject, "not wanted"};
step(<<"slow">>, _, _) -> timer:sleep(2500);
step(<<"stop">>, Consumer, _) -> stop(Consumer);
step(<<"stop_fail">>, Consumer, Log) ->
    ok = stop(Consumer),
    step(<<"fail">>, Consumer, Log);
step(<<"pause_fail">>, Consumer, Log) ->
    ok = step(<<"pause">>, Consumer, Log),
    step(<<"fail">>, Consumer, Log);
step(<<"pause">>, Consumer, Log) ->
    spawn(fun() ->
        timer:sleep(300),
        Log(<<"resumed">>),
        hstreamdb:resume(Consumer)
    end),
    hstreamdb:pause(Consumer).

stop(Consumer) ->
    {ok, _} = hstreamdb:unsubscribe(Consumer),
    ok.

%% Starts a consumer of the handler scenarios. The table `work' has their events, releases and counts of calls.
start_worker(Client, #{<<"worker">> := Name, <<"script">> := Script} = Command) ->
    {ok, Process} = hstreamdb_consumer:start_link(#{
        client => Client,
        subscription => maps:get(<<"subscription">>, Command),
        options => maps:get(<<"consumer_options">>, Command),
        handler => maps:get(<<"options">>, Command),
        module => handler_module(maps:get(maps:get(<<"batches">>, Command), #{true => handle_records, false => handle_record})),
        argument => fun(Input) -> follow_script(Name, Script, Input) end
    }),
    Adapter = self(),
    spawn(fun() ->
        Adapter ! {watching, monitor(process, Process)},
        receive
            {'DOWN', _, process, Process, Reason} -> log_event(["finished ", Name], #{failed => Reason =/= normal})
        end
    end),
    unlink(Process),
    receive
        {watching, _} -> hstreamdb:consumer_info(Process)
    end,
    Process.

%% Loads a module whose only handler calls its state. An escript is one module, and so has one kind of handler.
handler_module(Handler) ->
    Texts = ["-module(H).", "-export([init/1, H/2]).", "init(F) -> {ok, F}.", "H(Input, F) -> {F(Input), F}."],
    Form = fun(Text) ->
        {ok, Tokens, _} = erl_scan:string(lists:flatten(string:replace(Text, "H", atom_to_list(Handler)))),
        element(2, erl_parse:parse_form(Tokens))
    end,
    erlang:module_loaded(Handler) orelse code:load_binary(Handler, "", element(3, compile:forms(lists:map(Form, Texts)))),
    Handler.

%% Returns once the stopping process waits for its report, or has it.
stop_worker(Name, Process, TimeoutMs) ->
    Stopper = spawn(fun() ->
        {ok, Report} = hstreamdb:unsubscribe(Process, TimeoutMs),
        log_event(["stopped ", Name], Report)
    end),
    until(fun() ->
        case process_info(Stopper, [status, current_function]) of
            [{status, waiting}, {current_function, {Module, _, _}}] -> Module =:= hstreamdb_reply;
            Other -> Other =:= undefined
        end
    end).

follow_script(Worker, Script, #{delivery_count := Count} = Input) ->
    Payloads = iolist_to_binary(lists:join($,, [Payload || #{payload := Payload} <- maps:get(records, Input, [Input])])),
    Call = <<Payloads/binary, "#", (integer_to_binary(ets:update_counter(work, {calls, Payloads}, 1, {none, 0})))/binary>>,
    log_event(["begin ", Call], #{worker => Worker, delivery_count => Count, cancelled => hstreamdb:is_cancelled()}),
    try
        lists:foreach(fun(Action) -> act(Action, Call) end, maps:get(Call, Script, maps:get(<<"*">>, Script, [])))
    after
        log_event(["end ", Call], #{cancelled => hstreamdb:is_cancelled()})
    end.

act(<<"wait">>, Call) -> until(fun() -> ets:member(work, {released, Call}) orelse ets:member(work, {released, all}) end);
act(<<"signal">>, _Call) -> until(fun hstreamdb:is_cancelled/0);
act(<<"block">>, _Call) -> timer:sleep(100);
act(<<"fail">>, _Call) -> exit({"bad record", "root cause"});
act(<<"fail_linked">>, Call) ->
    {_, Monitor} = spawn_opt(fun() -> act(<<"fail">>, Call) end, [link, monitor]),
    receive
        {'DOWN', Monitor, process, _, Reason} -> exit(Reason)
    end.

release(Call) ->
    true = ets:insert(work, {{released, Call}}),
    ok.

log_event(Name, Fields) -> ets:insert(work, {{event, erlang:unique_integer([monotonic])}, Fields#{event => iolist_to_binary(Name)}}).

until(Condition) ->
    case Condition() of
        true -> ok;
        false -> receive after 5 -> until(Condition) end
    end.

%% Makes a call from the core's table. The `placed' arguments are positional, and the others go in a map.
manage(Client, #{<<"name">> := Name, <<"arguments">> := Given, <<"placed">> := Placed}) ->
    Taken = [argument(maps:get(Each, Given, undefined)) || Each <- Placed],
    Named = maps:without([<<"options">> | Placed], Given),
    Convert = fun
        (<<"cursor">>, Text) -> Text;
        (_, Value) -> argument(Value)
    end,
    Options = maps:map(Convert, maps:merge(Named, maps:get(<<"options">>, Given, #{}))),
    Function = binary_to_existing_atom(Name),
    case apply(hstreamdb, Function, [Client | Taken] ++ [Options]) of
        ok -> {ok, result(Function, undefined)};
        {ok, Result} -> {ok, result(Function, Result)};
        {error, _} = Error -> Error
    end.

%% Functions that predate the table return less than it specifies.
result(Function, _) when Function =:= create_stream; Function =:= create_subscription ->
    #{<<"answer">> => undefined, <<"short">> => true};
result(list_streams, Names) ->
    #{<<"answer">> => [#{name => Name} || Name <- Names], <<"short">> => true};
result(list_subscriptions, Ids) ->
    #{<<"answer">> => [#{id => Id} || Id <- Ids], <<"short">> => true};
result(_, Result) ->
    #{<<"answer">> => plain(Result)}.

%% Converts a result to JSON. Values that JSON lacks and integers that do not fit a double become strings.
plain({record_id, _, _, _} = Id) -> hstreamdb:record_id_to_binary(Id);
plain(#{kind := _, message := Message, may_have_been_applied := _}) -> Message;
plain({decimal, Digits}) -> Digits;
plain({bytes, Bytes}) -> base64:encode(Bytes);
plain({date, Date}) -> formatted("~4..0B-~2..0B-~2..0B", tuple_to_list(Date));
plain({time, {Hour, Minute, Second}}) when is_integer(Second) -> formatted("~2..0B:~2..0B:~2..0B", [Hour, Minute, Second]);
plain({time, {Hour, Minute, Second}}) -> formatted("~2..0B:~2..0B:~6.3.0f", [Hour, Minute, Second]);
plain({timestamp, {Date, Time}}) -> formatted("~sT~sZ", [plain({date, Date}), plain({time, Time})]);
plain({interval, {0, 0, Micros}}) -> formatted("PT~BH~BM", [Micros div 3600000000, Micros div 60000000 rem 60]);
plain(Map) when is_map(Map) -> maps:from_list([{name(Name), plain(Value)} || {Name, Value} <- maps:to_list(Map)]);
plain(List) when is_list(List) -> [plain(Value) || Value <- List];
plain(Number) when is_integer(Number), abs(Number) > 1 bsl 53 -> integer_to_binary(Number);
plain(Value) -> Value.

formatted(Format, Values) -> iolist_to_binary(io_lib:format(Format, Values)).

name(Id) when is_integer(Id) -> integer_to_binary(Id);
name(Name) -> Name.

%% Converts an argument from JSON.
argument(List) when is_list(List) -> [argument(Value) || Value <- List];
argument(Text) when is_binary(Text) ->
    case re:run(Text, "^([0-9]{16,}|[0-9]+-[0-9]+-[0-9]+)$", [{capture, none}]) of
        nomatch -> Text;
        match ->
            case binary:match(Text, <<"-">>) of
                nomatch -> binary_to_integer(Text);
                _ -> id(Text)
            end
    end;
argument(Value) ->
    Value.

%% Runs a command concurrently over several connections, each in its own process.
together(Url, Connections, Command) ->
    Clients = [element(2, {ok, _} = hstreamdb:connect(Url)) || _ <- lists:seq(1, Connections)],
    Self = self(),
    Run = fun(Client) -> spawn_link(fun() -> Self ! {self(), answer(manage(Client, Command))} end) end,
    Answers = [
        receive
            {Process, Answer} -> Answer
        end
     || Process <- lists:map(Run, Clients)
    ],
    [ok = hstreamdb:close(Client, ?CLOSE_MS) || Client <- Clients],
    Answers.

rows(_, Count, _, Read) when length(Read) >= Count ->
    {ok, Read};
rows(Rows, Count, TimeoutMs, Read) ->
    case hstreamdb:read_rows(Rows, TimeoutMs) of
        {ok, More} -> rows(Rows, Count, TimeoutMs, Read ++ More);
        eof -> {ok, Read};
        {error, #{kind := timeout}} -> {ok, Read};
        {error, _} = Error -> Error
    end.

client(#{client := Client}) -> Client.

keep(Name, {ok, Handle}, State) -> {ok, State#{Name => Handle}};
keep(_, {error, _} = Error, State) -> {Error, State}.

with({ok, Value}, Show) -> {ok, Show(Value)};
with({error, _} = Error, _) -> Error.

acknowledge(true, Batch) -> hstreamdb:ack_batch(Batch);
acknowledge(false, _) -> ok.

by_id({ok, Id}) -> {ok, {by_id, Id}};
by_id({error, _} = Error) -> Error.

polled(Read) ->
    with(Read, fun(Batches) ->
        #{<<"records">> => lists:append([Shown || #{<<"records">> := Shown} <- lists:map(fun received/1, Batches)]), <<"end">> => false}
    end).

shown(Keys, Map) -> maps:from_list([{atom_to_binary(Key), maps:get(Key, Map)} || Key <- Keys]).

integer(Text) when is_binary(Text) -> binary_to_integer(Text);
integer(Number) -> Number.

pairs(Records) -> [{Key, base64:decode(Payload)} || [Key, Payload] <- Records].

ids(Ids) -> [hstreamdb:record_id_to_binary(Id) || Id <- Ids].

id(Text) ->
    [Shard, Batch, Index] = [binary_to_integer(Part) || Part <- binary:split(Text, <<"-">>, [global])],
    {record_id, Shard, Batch, Index}.

received({error, Error}) ->
    #{<<"error">> := Shown} = answer({error, Error}),
    #{<<"records">> => [], <<"unreadable">> => Shown};
received(Records) ->
    Show = fun(#{id := Id, key := Key, payload := Payload} = Record) ->
        #{
            <<"delivery_count">> => maps:get(delivery_count, Record, undefined),
            <<"id">> => hstreamdb:record_id_to_binary(Id),
            <<"key">> => Key,
            <<"payload">> => base64:encode(Payload)
        }
    end,
    #{<<"records">> => lists:map(Show, Records)}.

%% The subset of JSON that the runner uses. OTP has no JSON module before release 27.

decode(<<"{", Rest/binary>>) -> members(skip(Rest), #{});
decode(<<"[", Rest/binary>>) -> items(skip(Rest), []);
decode(<<"\"", Rest/binary>>) -> string(Rest, []);
decode(<<"true", Rest/binary>>) -> {true, Rest};
decode(<<"false", Rest/binary>>) -> {false, Rest};
decode(<<"null", Rest/binary>>) -> {undefined, Rest};
decode(Text) ->
    {match, [{0, Length}]} = re:run(Text, "^[-0-9.]+"),
    <<Digits:Length/binary, Rest/binary>> = Text,
    case binary:match(Digits, <<".">>) of
        nomatch -> {binary_to_integer(Digits), Rest};
        _ -> {binary_to_float(Digits), Rest}
    end.

members(<<"}", Rest/binary>>, Map) ->
    {Map, Rest};
members(<<",", Rest/binary>>, Map) ->
    members(skip(Rest), Map);
members(Text, Map) ->
    {Name, Colon} = decode(Text),
    <<":", Rest/binary>> = skip(Colon),
    {Value, More} = decode(skip(Rest)),
    members(skip(More), Map#{Name => Value}).

items(<<"]", Rest/binary>>, Items) ->
    {lists:reverse(Items), Rest};
items(<<",", Rest/binary>>, Items) ->
    items(skip(Rest), Items);
items(Text, Items) ->
    {Item, Rest} = decode(Text),
    items(skip(Rest), [Item | Items]).

string(<<"\"", Rest/binary>>, Parts) -> {iolist_to_binary(lists:reverse(Parts)), Rest};
string(<<"\\n", Rest/binary>>, Parts) -> string(Rest, [$\n | Parts]);
string(<<"\\t", Rest/binary>>, Parts) -> string(Rest, [$\t | Parts]);
string(<<"\\", Byte, Rest/binary>>, Parts) -> string(Rest, [Byte | Parts]);
string(<<Byte, Rest/binary>>, Parts) -> string(Rest, [Byte | Parts]).

skip(<<Byte, Rest/binary>>) when Byte =< $\s -> skip(Rest);
skip(Text) -> Text.

encode(Map) when is_map(Map) ->
    Members = [[encode(Name), $:, encode(Value)] || {Name, Value} <- maps:to_list(Map)],
    [${, lists:join($,, Members), $}];
encode(List) when is_list(List) -> [$[, lists:join($,, [encode(Item) || Item <- List]), $]];
encode(undefined) ->
    <<"null">>;
encode(Flag) when is_boolean(Flag) -> atom_to_binary(Flag);
encode(Word) when is_atom(Word) -> encode(atom_to_binary(Word));
encode(Number) when is_integer(Number) -> integer_to_binary(Number);
encode(Number) when is_float(Number) -> float_to_binary(Number, [short]);
encode(Text) when is_binary(Text) ->
    [$", [escape(Byte) || <<Byte>> <= Text], $"].

escape($") -> <<"\\\"">>;
escape($\\) -> <<"\\\\">>;
escape(Byte) when Byte < $\s -> io_lib:format("\\u~4.16.0b", [Byte]);
escape(Byte) -> Byte.
