%% An HTTP server on the Erlang node `counter@server`. The node `counter@store` has the file, and appends a byte to it
%% for each request. Erlang does not sync a cookie file that it creates, so the cookie is an argument.
%%! -setcookie counter
-module(counter).

main([Host]) ->
    {ok, _} = net_kernel:start(list_to_atom("counter@" ++ Host), #{name_domain => shortnames}),
    run(Host).

run("store") ->
    {ok, File} = file:open("count", [append, raw]),
    {ok, Directory} = file:open(".", [read, raw, directory]),
    ok = file:sync(Directory),
    register(store, self()),
    store(File);
run("server") ->
    {ok, Listener} = gen_tcp:listen(80, [{active, false}, {reuseaddr, true}]),
    accept(Listener).

store(File) ->
    receive Sender ->
        ok = file:write(File, "+"),
        ok = file:datasync(File),
        Sender ! file:position(File, eof)
    end,
    store(File).

accept(Listener) ->
    case gen_tcp:accept(Listener) of
        {ok, Client} -> spawn(fun() -> serve(Client), gen_tcp:close(Client) end);
        {error, _} -> ok
    end,
    accept(Listener).

serve(Client) ->
    gen_tcp:recv(Client, 0),
    {store, counter@store} ! self(),
    receive {ok, Count} ->
        Body = integer_to_list(Count),
        gen_tcp:send(Client, io_lib:format("HTTP/1.0 200 OK\r\nContent-Length: ~b\r\n\r\n~s", [length(Body), Body]))
    after 2000 -> ok
    end.
