%% The upstream client sends late replies to `append_sync' and `append_flush' in this form. This client sends no message
%% after a timeout, so the macro exists only for compatibility.
-ifndef(HSTREAMDB_CLIENT_HRL).
-define(HSTREAMDB_CLIENT_HRL, true).

-define(HSTREAMDB_PRODUCER_REPLY(REF, REPLY), {hstreamdb_producer_reply, REF, REPLY}).

-endif.
