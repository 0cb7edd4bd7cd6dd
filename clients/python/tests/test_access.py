from support import background, eventually

import conclave


def test_workers_go_on_when_access_control_is_enabled(site):
    site.create_pool("p")
    site.ask("queue/create", name="q", settings={"open": True})
    site.ask("/v3/kv/put", key="cC8x")  # p/1
    started, done = [], []

    def serve(item):
        started.append(item.name)
        item.wait(1000)

    with conclave.connect(user="app", password="pässword of app", ttl=30) as client:
        background(client.serve, "p", serve)
        background(client.work, "q", lambda task: done.append(task.name))
        eventually(lambda: started and site.ask("queue/describe", name="q").get("workers"))
        site.enable_access_control()
        site.ask("/v3/kv/put", key="cC8y")  # p/2
        site.ask("/v3/kv/put", key="cS90")  # q/t
        eventually(lambda: "2" in started and done == ["t"])
        assert started == ["1", "2"]
