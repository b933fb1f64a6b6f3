%% @private Remembers the subjects that this VM has seen, so that each is warned about once.
-module(hstreamdb_once).

-include_lib("kernel/include/logger.hrl").

-export([warn/3, key/1]).

%% Bounds the persistent terms of a program that creates subjects without end. Subjects in one slot share a warning.
-define(MAX_SLOTS, 4096).

-spec warn(term(), string(), [term()]) -> ok.
warn(Subject, Text, Arguments) ->
    _ = is_first(Subject) andalso ?LOG_WARNING(Text, Arguments, #{domain => [hstreamdb]}),
    ok.

is_first(Subject) ->
    Key = key(Subject),
    not persistent_term:get(Key, false) andalso persistent_term:put(Key, true) =:= ok.

%% Returns the key of the subject's persistent term.
-spec key(term()) -> {?MODULE, non_neg_integer()}.
key(Subject) -> {?MODULE, erlang:phash2(Subject, ?MAX_SLOTS)}.
