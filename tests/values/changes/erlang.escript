#!/usr/bin/env escript
%% Writes and reads with old and new schemas. `expected.py' describes them.
-mode(compile).

-define(TIMEOUT_MS, 120000).
-define(OPTIONAL, {optional, string}).

main(Readings) ->
    {ok, Client} = hstreamdb:connect(os:getenv("HSTREAM_URL")),
    [write(Client, Stream, Values) || Readings =:= [], {Stream, Values} <- values()],
    [read(Client, Reading) || Reading <- Readings],
    ok = hstreamdb:close(Client).

%% The schema of a model, and the fields of its summary.
model("old_order") -> {#{id => integer, fax => ?OPTIONAL}, [id, fax]};
model("new_order") -> {#{id => integer, currency => {default, string, <<"EUR">>}, note => ?OPTIONAL}, [id, currency, note]};
model("dollar_order") -> {#{currency => {default, string, <<"USD">>}}, [currency]};
model("regional_order") -> {#{region => string}, [region]};
model("old_price") -> {#{amount => float, at => string}, [amount]};
model("new_price") -> {#{amount => decimal, at => timestamp}, [amount, at]};
model("created") -> {#{id => integer}, [id]};
model("old_event") -> {{union, [event('Created'), event('Cancelled')]}, [type, id]};
model("new_event") -> {{union, [(event('Created'))#{coupon => ?OPTIONAL}, event('Cancelled'), event('Refunded')]}, [type, id]};
model("untagged_event") -> {{union, [#{id => integer, coupon => ?OPTIONAL}, #{id => integer}]}, [id]};
model("old_payment") -> {#{id => integer, method => {union, [#{number => string}, #{note => ?OPTIONAL}]}}, [id]};
model("new_payment") -> {#{id => integer, method => #{code => string}}, [id]}.

event(Type) -> #{type => {enum, [Type]}, id => integer}.

values() ->
    [
        {"old_order", [#{id => 1, fax => <<"123">>}]},
        {"new_order", [#{id => 2}]},
        {"old_price", [#{amount => 12.5, at => <<"2026-02-01T04:30:00Z">>}]},
        {"new_price", [#{amount => {decimal, <<"12.5">>}, at => {timestamp, {{2026, 2, 1}, {4, 30, 0}}}}]},
        {"created", [#{id => 1}]},
        {"old_event", [#{type => 'Created', id => 1}, #{type => 'Cancelled', id => 2}]},
        {"new_event", [#{type => 'Created', id => 1, coupon => <<"X">>}, #{type => 'Refunded', id => 3}]},
        {"new_payment", [#{id => 1, method => #{code => <<"G">>}}]}
    ].

write(Client, Stream, Values) ->
    {ok, Producer} = hstreamdb:producer(Client, Stream, #{codec => element(1, model(Stream))}),
    [{ok, _} = hstreamdb:append(Producer, <<>>, Value) || Value <- Values].

read(Client, Reading) ->
    [Stream, Model] = string:split(Reading, ":"),
    {ok, Reader} = hstreamdb:stream_reader(Client, Stream, #{until => latest}),
    print(hstreamdb:read(Reader, ?TIMEOUT_MS), Reader, Reading, model(Model)).

print(eof, _Reader, _Reading, _Model) ->
    ok;
print({ok, Records}, Reader, Reading, {Schema, Fields} = Model) ->
    [io:format("~s ~s~n", [Reading, summary(hstreamdb:value(Record, Schema), Fields)]) || Record <- Records],
    print(hstreamdb:read(Reader, ?TIMEOUT_MS), Reader, Reading, Model).

summary({ok, Value}, Fields) -> lists:join(" ", [text(maps:get(Field, Value, undefined)) || Field <- Fields]);
summary({error, _}, _Fields) -> "invalid".

text(undefined) -> "-";
text({decimal, Digits}) -> Digits;
text({timestamp, At}) -> text(calendar:datetime_to_gregorian_seconds(At) - calendar:date_to_gregorian_days(1970, 1, 1) * 86400);
text(Number) when is_number(Number) -> io_lib:format("~p", [Number]);
text(Text) -> io_lib:format("~s", [Text]).
