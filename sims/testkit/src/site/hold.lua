-- For HAProxy: holds a request while no server is ready, as during the restart of the only one.
core.register_action("hold", { "http-req" }, function(request)
    while request.f:nbsrv("site") == 0 do
        core.msleep(20)
    end
end)
