"""A team chat. The role looks up the caller's channels in a collection of memberships."""

from collections.abc import Iterator
from datetime import timedelta
from random import Random

from bench.screens.model import (
    NOW,
    Application,
    Row,
    Screen,
    ids,
    person,
    recent,
    ref,
    skewed,
    words,
)

SCHEMA = """
collection User {
  name: String
  handle: String
  avatar: String
  lastSeen: Time
  compute isOnline: Boolean = (user => user.lastSeen > Time.now().subtract(5, "minutes"))
  unique [.handle]
}

collection Channel { name: String; topic: String }

collection Member {
  user: Ref<User>
  channel: Ref<Channel>
  lastRead: Time
  muted: Boolean
  unique [.user, .channel]
  index byUser { terms [.user] }
  index byChannel { terms [.channel] }
}

collection Message {
  channel: Ref<Channel>
  author: Ref<User>
  parent: Ref<Message>?
  text: String
  mentions: Array<Ref<User>>
  attachments: Array<{ name: String, bytes: Int }>
  sent: Time
  compute replies: Set<Message> = (message => Message.byThread(message.channel, message))
  index byChannel { terms [.channel]; values [desc(.sent)] }
  index byThread { terms [.channel, .parent]; values [.sent] }
  index byMention { terms [.channel, mva(.mentions)]; values [desc(.sent)] }
}

collection Reaction {
  channel: Ref<Channel>
  message: Ref<Message>
  user: Ref<User>
  emoji: String
  index byMessage { terms [.channel, .message] }
}

function reactionsOf(message) {
  let me = Query.identity()
  Reaction.byMessage(message.channel, message)
    .groupBy(.emoji, { mine: Set.count(.user == me) })
    .map(group => { emoji: group.key, count: group.count, isMine: group.mine > 0 })
    .toArray()
}

role user {
  membership User
  privileges User { read }
  privileges Channel { read }
  privileges Member { read }
  privileges Message {
    read { predicate (doc => Member.byUser(Query.identity()).map(.channel).includes(doc.channel)) }
  }
  privileges Reaction {
    read { predicate (doc => Member.byUser(Query.identity()).map(.channel).includes(doc.channel)) }
  }
  privileges reactionsOf { call }
}
"""
USERS = ids(60)
CHANNELS = ids(24)
THREAD = ids(13)  # The first message and its replies.


def rows(random: Random, scale: float) -> Iterator[Row]:
    for n in USERS:
        yield (
            "User",
            n,
            {
                "name": person(random),
                "handle": f"user{n}",
                "avatar": f"https://example.com/avatars/{n}.png",
                "lastSeen": NOW - timedelta(minutes=random.randrange(30)),
            },
        )
    for n in CHANNELS:
        yield "Channel", n, {"name": f"{words(random, 1).lower()}-{n}", "topic": words(random, 6)}
    # Each user is in the first channel and in half of the others.
    members = {c: [u for u in USERS if c == 1 or (u + c) % 2] for c in CHANNELS}
    pairs = [(user, channel) for channel in CHANNELS for user in members[channel]]
    for n, (user, channel) in enumerate(pairs, 1):
        yield (
            "Member",
            n,
            {
                "user": ref("User", user),
                "channel": ref("Channel", channel),
                "lastRead": recent(random, 3),
                "muted": random.random() < 0.2,
            },
        )
    messages = ids(5000 * scale)
    channel_of = {n: 1 if n in THREAD else skewed(random, CHANNELS) for n in messages}
    last_root: dict[int, int] = {}
    for n, channel in channel_of.items():
        is_reply = n in THREAD or random.random() < 0.25
        parent = last_root.get(channel) if is_reply else None
        if parent is None:
            last_root[channel] = n
        mentions = random.sample(members[channel], random.choice((0, 0, 0, 1, 2)))
        attachment = {"name": f"file{n}.pdf", "bytes": random.randrange(10**6)}
        yield (
            "Message",
            n,
            {
                "channel": ref("Channel", channel),
                "author": ref("User", random.choice(members[channel])),
                "parent": ref("Message", parent) if parent else None,
                "text": words(random, random.randrange(4, 30)),
                "mentions": [ref("User", user) for user in mentions],
                "attachments": [attachment] if n % 10 == 0 else [],
                "sent": NOW - timedelta(days=30) * (1 - n / len(messages)),
            },
        )
    for n in ids(3000 * scale):
        message = random.choice(messages)
        channel = channel_of[message]
        yield (
            "Reaction",
            n,
            {
                "channel": ref("Channel", channel),
                "message": ref("Message", message),
                "user": ref("User", random.choice(members[channel])),
                "emoji": random.choice(("+1", "+1", "heart", "eyes")),
            },
        )


USER = ref("User", 1)
SIDEBAR = """
let me = Query.identity()!
Member.byUser(me).map(member => {
  let messages = Message.byChannel(member.channel)
  let last = messages.first()
  {
    id: member.channel.id,
    name: member.channel.name,
    muted: member.muted,
    unread: Message.where(.channel == member.channel && .sent > member.lastRead && .author != me)
      .take(unreadMax)
      .count(),
    preview: last?.text?.slice(0, 40),
    lastAuthor: last?.author?.name,
    lastSent: last?.sent
  }
}).toArray().order(desc(.lastSent))
"""
HISTORY = """
Message.byChannel(Channel.byId(channelId)).where(.parent == null).map(message => {
  id: message.id,
  text: message.text,
  sent: message.sent,
  attachments: message.attachments,
  author: message.author { id, name, avatar },
  replies: message.replies.count(),
  reactions: reactionsOf(message)
}).pageSize(30)
"""
THREAD_VIEW = """
let root = Message.byId(id)!
let show = message => {
  id: message.id,
  text: message.text,
  sent: message.sent,
  author: message.author { name, avatar, isOnline },
  reactions: reactionsOf(message)
}
{
  channel: root.channel { id, name },
  root: show(root),
  replies: root.replies.take(50).map(show).toArray(),
  participants: root.replies.map(.author.name).distinct().toArray()
}
"""
MENTIONS = """
let me = Query.identity()!
Message.where(.mentions.includes(me)).order(desc(.sent)).pageSize(size) {
  id, text, sent, channel { id, name }, author { name, avatar }, inReplyTo: .parent?.text
}
"""
SCREENS = (
    Screen("sidebar", USER, SIDEBAR, {"unreadMax": 100}),
    Screen("channel", USER, HISTORY, {"channelId": "1"}),
    Screen("channel-page-2", USER, HISTORY, {"channelId": "1"}, is_second_page=True),
    Screen("thread", USER, THREAD_VIEW, {"id": "1"}),
    Screen("mentions", USER, MENTIONS, {"size": 20}),
)
APPLICATION = Application("chat", SCHEMA, rows, SCREENS)
