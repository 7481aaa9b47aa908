"""Ada creates rooms and talks in the lobby. Visitors sign up, join her there and choose a name."""

import uuid
from typing import Any

from squall import Reply, Test, action, eventually, run, setup

ada: dict[str, str] = {}
lobby = ""
requested_rooms: list[int] = []
messages: list[str] = []
names: dict[str, str] = {}


def request(t: Test, user: dict[str, str], method: str, path: str, body: object = None) -> Reply:
    headers = {"Authorization": f"Bearer {user['access_token']}"} if user else {}
    return t.http(method, f"synapse:8008/_matrix/client/v3/{path}", body, headers)


def api(t: Test, user: dict[str, str], method: str, path: str, body: object = None) -> Any:
    reply = request(t, user, method, path, body)
    if reply.status != 200:
        raise OSError(f"{reply.status} {reply.body}")
    return reply.body


def register(t: Test, name: str) -> Any:
    account = {"username": name, "password": "only-a-test", "auth": {"type": "m.login.dummy"}}
    return api(t, {}, "POST", "register", account)


@setup
def open_lobby(t: Test) -> None:
    global ada, lobby
    ada = register(t, f"ada-{uuid.uuid4()}")
    lobby = "rooms/" + api(t, ada, "POST", "createRoom", {"name": "lobby", "preset": "public_chat"})["room_id"]


@action
def create_room(t: Test) -> None:
    number = t.unique()
    requested_rooms.append(number)
    api(t, ada, "POST", "createRoom", {"name": str(number), "room_alias_name": str(number)})


@action(weight=2)
def talk(t: Test) -> None:
    """Like any Matrix client, this retries with the same transaction id."""
    text = str(t.unique())
    path, message = f"{lobby}/send/m.room.message/{text}", {"msgtype": "m.text", "body": text}
    try:
        api(t, ada, "PUT", path, message)
    except OSError:
        api(t, ada, "PUT", path, message)
    messages.append(text)


@action
def visit(t: Test) -> None:
    number = t.unique()
    user, name = register(t, f"visitor-{number}"), f"Guest {number}"
    api(t, user, "POST", f"{lobby}/join", {})
    api(t, user, "PUT", f"profile/{user['user_id']}/displayname", {"displayname": name})
    names[user["user_id"]] = name


@eventually(within="10s")
def every_message_is_shown_once(t: Test) -> None:
    sent, query = list(messages), f"{lobby}/messages?dir=f&limit=1000"
    pages = [api(t, ada, "GET", query)]
    while "end" in pages[-1]:
        pages.append(api(t, ada, "GET", f"{query}&from={pages[-1]['end']}"))
    shown = [event["content"].get("body") for page in pages for event in page["chunk"]]
    for text in sent:
        assert shown.count(text) == 1, f"message {text} is shown {shown.count(text)} times"


@eventually(within="10s")
def every_alias_leads_to_its_room(t: Test) -> None:
    for number in requested_rooms:
        alias = request(t, ada, "GET", f"directory/room/%23{number}:chat.test")
        if alias.status == 200:
            state = request(t, ada, "GET", f"rooms/{alias.body['room_id']}/state/m.room.name").body
            assert state.get("name") == str(number), f"the name of room {number} is {state}"


@eventually(within="10s")
def members_have_their_chosen_names(t: Test) -> None:
    chosen, members = dict(names), api(t, ada, "GET", f"{lobby}/joined_members")["joined"]
    for user, name in chosen.items():
        assert members.get(user, {}).get("display_name") == name, f"{name} appears as {members.get(user)}"


run()
