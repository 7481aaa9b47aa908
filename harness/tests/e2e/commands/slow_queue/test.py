from squall import action, eventually, run

accepted = []


@action
def add(t):
    job = t.unique()
    t.http("POST", f"n1:8080/{job}")
    accepted.append(job)


@eventually(within="40s")
def every_job_is_done(t):
    owed = set(accepted) - set(t.http("GET", "n1:8080/done").body)
    assert not owed, f"job {min(owed)} is not done"


run()
