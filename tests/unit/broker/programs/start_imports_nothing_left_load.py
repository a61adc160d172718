import asyncio
import sys

import broker.api.handlers as h
import broker.coordinators.groups.all_kinds as kinds
import broker.shares.lazy as lazy

kinds.register_kind(lazy.load_share_kind)
h.PRELOAD_DELAY_SECONDS = h.PRELOAD_PAUSE_SECONDS = 0
asyncio.run(h.preload_handlers())
before = set(sys.modules)
h.load_all_handlers()
import broker.shares.groups.share_groups

kinds.all_kinds()
print(set(sys.modules) - before)
