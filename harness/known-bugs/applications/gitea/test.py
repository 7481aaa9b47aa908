"""A developer files issues, proposes changes and merges them."""

from typing import Any

from squall import Test, action, eventually, run, setup

REPOSITORY = "repos/ada/project"
reported: set[str] = set()
proposed: list[int] = []


def api(t: Test, method: str, path: str, body: object = None) -> Any:
    reply = t.http(method, f"gitea:3000/api/v1/{path}", body, {"X-WEBAUTH-USER": "ada"})
    # If a query fails while Gitea describes a pull request, it answers with success and null.
    if reply.status >= 400 or (reply.body is None and "/pulls" in path and not path.endswith("/merge")):
        raise OSError(f"{reply.status} {reply.body}")
    return reply.body


def listed(t: Test, query: str) -> list[Any]:
    """The items of all pages."""
    items: list[Any] = []
    while True:
        page = api(t, "GET", f"{REPOSITORY}/{query}&limit=50&page={len(items) // 50 + 1}") or []
        items += page
        if len(page) < 50:
            return items


@setup
def create_repository(t: Test) -> None:
    if not api(t, "GET", "user/repos"):
        api(t, "POST", "user/repos", {"name": "project", "auto_init": True, "readme": "Default"})


@action
def report(t: Test) -> None:
    title = str(t.unique())
    api(t, "POST", f"{REPOSITORY}/issues", {"title": title})
    reported.add(title)


@action
def propose(t: Test) -> None:
    """The file, the branch and the pull request of a change have the same name."""
    name = str(t.unique())
    api(t, "POST", f"{REPOSITORY}/contents/{name}", {"content": "aGVsbG8K", "new_branch": name})
    proposed.append(api(t, "POST", f"{REPOSITORY}/pulls", {"title": name, "head": name, "base": "main"})["number"])


@action
def merge(t: Test) -> str:
    try:
        number = proposed.pop(0)
    except IndexError:
        return "there is nothing to merge"
    pull = api(t, "GET", f"{REPOSITORY}/pulls/{number}")
    if not pull["mergeable"]:
        proposed.append(number)
        return "the check for conflicts has not ended"
    api(t, "POST", f"{REPOSITORY}/pulls/{number}/merge", {"Do": "merge"})
    return str(pull["title"])


@eventually(within="10s")
def no_issue_is_lost(t: Test) -> None:
    lost = set(reported) - {issue["title"] for issue in listed(t, "issues?type=issues")}
    assert not lost, f"these issues are lost: {sorted(lost)}"


@eventually(within="10s")
def every_branch_is_listed(t: Test) -> None:
    in_git = {ref["ref"].removeprefix("refs/heads/") for ref in api(t, "GET", f"{REPOSITORY}/git/refs/heads")}
    missing = in_git - {branch["name"] for branch in listed(t, "branches?")}
    assert not missing, f"these branches are not listed: {sorted(missing)}"


@eventually(within="10s")
def main_has_exactly_the_merged_changes(t: Test) -> None:
    files = {entry["path"] for entry in api(t, "GET", f"{REPOSITORY}/git/trees/main")["tree"]}
    pulls = listed(t, "issues?type=pulls&state=all")
    t.sometimes(any(pull["pull_request"]["merged"] for pull in pulls), "a change is merged")
    for pull in pulls:
        name, is_merged = pull["title"], pull["pull_request"]["merged"]
        assert is_merged == (name in files), f"change {name}: merged is {is_merged}, in main is {name in files}"


run()
