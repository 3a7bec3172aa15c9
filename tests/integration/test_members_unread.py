"""The example files keep messages for each listed member. `ann` writes, `bob` reads and `keeper` keeps."""
# sanitizers only in: all
import os
import pathlib
import shlex
import re
import signal

import lib
import machine
import releases
from group_site import Member, on_site
from lib import OK, until

# The writer's channels, and the reader's copies of them
PUBLIC = {"all/chat": "from/ann/chat"}
PRIVATE = {"to/bob": "inbox/ann", "to/bob/files": "private/ann/files"}
MESSAGES = PUBLIC | PRIVATE
FILES = {"all/files": "from/ann/files"}


def stop(member):
    member.program.signal(signal.SIGTERM)
    member.program.wait()


def with_keeper(config):
    """The manual's changes, so that the keeper passes on private messages too."""
    if "keepers =" not in config:
        config = config.replace("[mesh]\n", "[mesh]\nkeepers = keeper\n")
    return re.sub(r"(?m)^read = (any, )?{peer}$", r"\g<0>, keepers", config)


def with_local_programs(config):
    """The printed file for the last release, which has no owners."""
    config = re.sub(r'(?m)^\[channel ".*"]\n', r"\g<0>read = any\nwrite = any\n", config)
    return config.replace("accept = owner", "accept = local")


def released_file(site, name):
    releases.unpack(site.world, releases.ARCHIVES["0_8"], "deploy/examples")
    text = pathlib.Path(site.world.path(f"examples/{name}.conf")).read_text("utf-8")
    return text.replace("TICKET", site.ticket).replace(":7422", ":7420")


def start(site, **files):
    """Starts a member for each name, with this file and a `clock`. Nobody has published yet."""
    members = [Member(site, name) for name in files]
    for member in members:
        member.config, member.clock = files[member.name], member.control_clock()
        member.start()
    for member in members:
        until(member.sees, lambda seen: len(seen) == len(members) - 1)
    return members


def start_pair(site):
    return start(site, ann=site.member_file, bob=site.member_file)


def start_with_keeper(site, keeper_file=None):
    file = with_keeper(site.member_file)
    return start(site, ann=file, bob=file, keeper=with_keeper(keeper_file or site.keeper_file()))


def write(writer, channels, line):
    for channel in channels:
        writer.publish(channel, line)


def hand_over(writer, channels, line):
    write(writer, channels, line)
    until(writer.group, lambda group: any(row.get("has_all") for row in group["members"]))


def check_has(reader, channels, *lines):
    for copy in channels.values():
        assert reader.read(copy, len(lines)) == list(lines), copy


def stored(member, channel):
    return member.client("cat", channel).ends(OK)[0].decode().splitlines()


def wait_expired(member, channels):
    for channel in channels:
        until(lambda: stored(member, channel) == [])


def pass_days(member, days):
    """After more than 30 days, it waits for retention, which reaches the newest channel last."""
    marker = f"marker{next(member.site.rounds)}"
    member.publish(marker, "has no reader")
    member.clock.passed_s += days * machine.DAY
    if days > 30:
        wait_expired(member, [marker])


def wait_released(member, channels):
    """Retention comes once a minute."""
    def is_empty():
        member.clock.passed_s += 60
        return not any(stored(member, channel) for channel in channels)

    until(is_empty)


def holders(member):
    return {row["reader"] for row in member.admin.status()["unread"]["readers"] if row["keep_unread"]}


def check_absence(site, days, has_fetched, has_keeper):
    ann, bob, *keepers = start_with_keeper(site) if has_keeper else start_pair(site)
    channels, before = MESSAGES | FILES, ["earlier"] if has_fetched else []
    if has_fetched:
        write(ann, channels, "earlier")
        check_has(bob, channels, "earlier")
    stop(bob)
    (hand_over if has_keeper else write)(ann, channels, "waits")
    for member in ann, *keepers:
        pass_days(member, days)
    if has_keeper:
        stop(ann)
    source = keepers[0] if has_keeper else ann
    assert holders(source) == {"the member bob"}
    assert source.admin.status()["unread"]["channels_without_reader"] == 0
    check_has(bob.start(), channels, *before, "waits")
    until(lambda: holders(source) == set())
    pass_days(source, 31)
    wait_released(source, ["from/ann/chat", "kept/bob/inbox/ann"] if has_keeper else MESSAGES)


def define_absence(days, has_fetched, has_keeper):
    name = (f"test_{'known' if has_fetched else 'new'}_channels_wait_{days}_days_at_the_"
            f"{'keeper' if has_keeper else 'writer'}")
    test = on_site()(lambda site: check_absence(site, days, has_fetched, has_keeper))
    test.__name__ = name
    globals()[name] = test if days > 30 else lib.long(test)


for case in [(days, has_fetched, has_keeper) for days in (8, 70) for has_fetched in (False, True)
             for has_keeper in (False, True)]:
    define_absence(*case)


@on_site(example="robot")
def test_member_that_has_never_met_the_writer_gets_all_but_live_data(site):
    bob, = site.add("bob")
    stop(bob)
    ann = Member(site, "ann")
    ann.clock = ann.control_clock()
    ann.start().wait_sees(bob="away")
    write(ann, [*MESSAGES, "live/pose", "to/nobody"], "waits")
    pass_days(ann, 70)
    wait_expired(ann, ["live/pose", "to/nobody"])
    check_has(bob.start(), MESSAGES, "waits")


@on_site()
def test_absent_member_holds_only_what_it_may_read_and_pulls(site):
    sections = ('[channel "all/leads"]\nread = any, member:bob\nwrite = any\nmax_age = 30d\nkeep_unread = yes\n'
                '[channel "unpulled"]\nread = any, group:team@east\nwrite = any\nmax_age = 30d\nkeep_unread = yes\n')
    ann, bob, cat = start(site, **dict.fromkeys(["ann", "bob", "cat"], sections + site.member_file))
    stop(cat)
    read = PRIVATE | {"all/leads": "from/ann/leads"}
    write(ann, [*read, *PUBLIC, "unpulled"], "one")
    check_has(bob, read | PUBLIC, "one")
    until(lambda: holders(ann) == {"the member cat"})
    pass_days(ann, 70)
    wait_released(ann, [*read, "unpulled"])
    assert stored(ann, "all/chat") == ["one"]


@on_site()
def test_durable_subscriber_of_a_member_loses_nothing(site):
    ann, bob = start_pair(site)
    follow = "sub", "from/*/chat", "--durable", "app", "--from", "first", "-n", "1"
    ann.publish("all/chat", "one")
    assert bob.client(*follow).ends(OK)[0] == b"one\n"
    ann.publish("all/chat", "two")
    check_has(bob, PUBLIC, "one", "two")
    pass_days(bob, 70)
    assert bob.client(*follow).ends(OK)[0] == b"two\n"
    wait_released(bob, PUBLIC.values())


@on_site()
def test_printed_command_releases_a_member_at_the_writer_and_the_keeper(site):
    ann, bob, keeper = start_with_keeper(site)
    ann.reload(re.sub(r'(/(\*|files)"]\nread = {peer}), keepers', r"\1", ann.config))  # to/bob/* waits at the writer
    write(ann, MESSAGES, "earlier")
    check_has(bob, MESSAGES, "earlier")
    stop(bob)
    write(ann, [*MESSAGES, "all/new", "to/bob/new"], "waits")
    until(lambda: {row.get("pending") for row in ann.group()["members"]} == {None, 0})
    held = {ann: ["to/bob/files", "to/bob/new"], keeper: ["from/ann/chat", "from/ann/new", "kept/bob/inbox/ann"]}
    for member, channels in held.items():
        pass_days(member, 70)
        assert all("waits" in stored(member, channel) for channel in channels)
        assert b"waits for the member bob" in member.admin.command("status").ends(OK)[0]
    stop(keeper)
    command, = {row["release"] for row in ann.admin.status()["unread"]["readers"]}
    site.east.command(*shlex.split(command, comments=True)[1:])
    keeper.start()
    for member, channels in held.items():
        wait_released(member, channels)
    ann.start().publish("all/later", "for the keeper alone")
    until(lambda: ann.group()["members"][0]["has_all"] and holders(ann) == set())


@on_site()
def test_keeper_releases_the_messages_of_a_removed_writer(site):
    ann, bob, keeper = start_with_keeper(site)
    write(ann, PUBLIC, "earlier")
    check_has(bob, PUBLIC, "earlier")
    stop(bob)
    hand_over(ann, MESSAGES, "undelivered")
    site.east.command("peer", "rm", "ann")
    keeper.wait_sees(bob="away")
    pass_days(keeper, 70)
    wait_released(keeper, ["from/ann/chat", "kept/bob/inbox/ann"])


@on_site()
def test_writer_leaves_to_the_keeper_what_that_holds_for_the_reader(site):
    ann, bob, keeper = start_with_keeper(site)
    stop(bob)
    hand_over(ann, MESSAGES, "kept")
    stop(keeper)
    write(ann, MESSAGES, "only here")
    pass_days(ann, 70)
    for channel in MESSAGES:
        until(lambda: stored(ann, channel) == ["only here"])
    keeper.start()
    hand_over(ann, MESSAGES, "last")
    stop(ann)
    check_has(bob.start(), MESSAGES, "kept", "only here", "last")


def leave_gap_at_the_writer(site):
    """Only the keeper has "kept", and it is off. Bob knows one of the channels, and has returned."""
    ann, bob, keeper = start_with_keeper(site)
    ann.publish("to/bob", "earlier")
    assert bob.read("inbox/ann", 1) == ["earlier"]
    stop(bob)
    hand_over(ann, MESSAGES, "kept")
    stop(keeper)
    pass_days(ann, 70)
    wait_released(ann, MESSAGES)
    write(ann.start(), MESSAGES, "new")
    until(bob.start().group, lambda group: "waits for a keeper" in str(group["warnings"]))
    ann.publish("all/other", "is not delayed")
    assert bob.read("from/ann/other", 1) == ["is not delayed"]
    return bob, keeper


@on_site()
def test_reader_that_meets_the_writer_first_waits_for_the_keeper(site):
    bob, keeper = leave_gap_at_the_writer(site)
    bob.clock.passed_s += 3600
    keeper.start()
    assert bob.read("inbox/ann", 3) == ["earlier", "kept", "new"]
    check_has(bob, PUBLIC | {"to/bob/files": "private/ann/files"}, "kept", "new")


@on_site()
def test_reader_continues_once_a_lost_keeper_is_removed(site):
    bob, _ = leave_gap_at_the_writer(site)
    site.east.command("peer", "rm", "keeper")
    assert bob.read("inbox/ann", 2) == ["earlier", "new"]
    check_has(bob, PUBLIC, "new")
    assert "inbox/ann has missed 1 message" in str(bob.group()["warnings"])


@on_site()
def test_writer_relies_on_a_keeper_only_once_that_has_keep_unread(site):
    old_file = released_file(site, "keeper") + site.member_file[site.member_file.index("[store]"):]
    ann, bob, keeper = start_with_keeper(site, old_file)
    stop(bob)
    hand_over(ann, MESSAGES, "waits")
    pass_days(ann, 70)
    assert all(stored(ann, channel) == ["waits"] for channel in MESSAGES)
    keeper.reload(with_keeper(site.keeper_file()))
    wait_released(ann, MESSAGES)
    check_has(bob.start(), MESSAGES, "waits")


def start_released(site, *names):
    """The writer, the reader and the keeper. Those with these names run the last release and its files."""
    members = start_with_keeper(site)
    store = site.member_file[site.member_file.index("[store]"):]
    for member in members:
        if member.name in names:
            member.config = with_keeper(released_file(site, "keeper" if member.name == "keeper" else "member") + store)
            member.binary = releases.binary(site.world)
            member.start()
    return members


@lib.long
@on_site()
def test_upgraded_members_deliver_with_their_old_files_and_after_a_typo(site):
    ann, bob, keeper = start_released(site, "ann", "bob", "keeper")
    bob.serve_greeting(22)
    lines = []
    for typo in "", "max_byte = 1MiB\n":
        for member in ann, bob, keeper:
            member.binary = lib.TWOFOLD
            member.config += typo
            assert member.start().admin.status()["fallback"]["using"] == ("fallback.conf" if typo else None)
        stop(bob)
        lines.append(f"line {len(lines)}")
        hand_over(ann, MESSAGES, lines[-1])
        stop(ann)
        check_has(bob.start(), MESSAGES, *lines)
        ann.start()
        until(lambda: ann.client("forward", "bob/ssh").out.wait_end() == b"hello\n")


@lib.long
@on_site()
def test_keeper_holds_messages_between_members_of_the_last_release(site):
    ann, bob, keeper = start_released(site, "ann", "bob")
    stop(bob)
    hand_over(ann, MESSAGES, "waits")
    stop(ann)
    pass_days(keeper, 70)
    check_has(bob.start(), MESSAGES, "waits")


@lib.long
@on_site()
def test_writer_does_not_rely_on_a_keeper_of_the_last_release(site):
    ann, bob, keeper = start_released(site, "keeper")
    keeper.reload(with_local_programs(with_keeper(site.keeper_file())))
    stop(bob)
    hand_over(ann, MESSAGES, "waits")
    stop(keeper)
    pass_days(ann, 70)
    check_has(bob.start(), MESSAGES, "waits")


@lib.long
@on_site()
def test_key_that_left_before_the_upgrade_holds_nothing(site):
    ann, bob = Member(site, "ann"), Member(site, "bob")
    ann.binary, ann.clock = releases.binary(site.world), ann.control_clock()
    ann.config = with_local_programs(ann.config)
    write(ann.start(), MESSAGES, "earlier")
    check_has(bob.start(), MESSAGES, "earlier")
    stop(bob)
    write(ann, [*MESSAGES, "all/new"], "unread")
    site.east.command("peer", "rm", "bob")
    ann.wait_sees()
    stop(ann)
    ann.binary = lib.TWOFOLD
    pass_days(ann.start(), 70)
    wait_released(ann, [*MESSAGES, "all/new"])


@on_site()
def test_removed_member_that_has_fetched_nothing_holds_nothing_after_a_restart(site):
    ann, bob = start_pair(site)
    ann.wait_sees(bob="lan")
    stop(bob)
    write(ann, MESSAGES, "unread")
    site.east.command("peer", "rm", "bob")
    ann.wait_sees()
    site.east.kill()
    stop(ann)
    pass_days(ann.start(), 70)
    wait_released(ann, MESSAGES)


@on_site()
def test_node_without_its_list_deletes_nothing(site):
    ann, bob = start_pair(site)
    stop(bob)
    write(ann, MESSAGES, "waits")
    site.east.kill()
    for loses_list in False, True:
        stop(ann)
        if loses_list:
            os.remove(os.path.join(ann.data, "group"))
        pass_days(ann.start(), 70)
        assert holders(ann) == {"the group's members, whose list this node lacks" if loses_list else "the member bob"}
    site.east.start()
    check_has(bob.start(), MESSAGES, "waits")


releases.allow_build_time(globals())
lib.main(globals())
