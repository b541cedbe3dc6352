/** Commands without keys. A connection answers some itself, except in a transaction or script. */

import { fail } from '../data/failure.ts'
import type { Keyspace } from '../data/keyspace.ts'
import { upgradeAdvice } from '../databases.ts'
import { formatEventFlags, parseEventFlags } from '../events.ts'
import { formatInfo, keyspaceFields } from '../info.ts'
import { ok, status, verbatim } from '../reply.ts'
import { type Command, type Family, failArity, failSyntax, integer } from './arguments.ts'
import { databaseOf } from './keys.ts'

function flush(choose: (db: Keyspace) => Keyspace[]): Command {
  return (db, words) => {
    if (words.length > 2 || (words.length === 2 && !/^a?sync$/i.test(words[1]))) failSyntax()
    db.app.flush(choose(db))
    return ok
  }
}

const swapdb: Command = (db, [, first, second]) => {
  for (const [name, text] of Object.entries({ first, second })) {
    const invalid = `invalid ${name} DB index`
    const number = integer(text, invalid)
    if (number !== (number | 0)) fail(invalid)
  }
  db.app.swap(databaseOf(db, first), databaseOf(db, second))
  return ok
}

/** Reads or sets `notify-keyspace-events`. A connection's `CONFIG SET` becomes this command. */
const events: Command = ({ app, context }, words) => {
  if (words.length === 1) return formatEventFlags(app.totals.eventFlags)
  const flags = words.length === 2 ? parseEventFlags(words[1]) : failArity(words[0])
  if (typeof flags === 'string') fail(flags)
  if (flags === app.totals.eventFlags) return ok
  if (context.limits.isUpgradePending) fail(`keyspace events need ${upgradeAdvice}`)
  app.totals.eventFlags = flags
  app.areTotalsChanged = true
  return ok
}

function publish(isSharded: boolean): Command {
  return (db, [, channel, message]) => {
    db.checkValueSize(message.length)
    db.store.chargeMessage(channel.length + message.length)
    return db.context.publish(channel, message, isSharded)
  }
}

export const serverCommands: Family = {
  flushdb: flush(db => [db]),
  flushall: flush(db => db.app.usedDatabases()),
  /** The leader's part of `INFO`. */
  info(db, words) {
    const { id, hits, misses, expired, writes } = db.context.counters
    const sections = {
      Persistence: { rdb_changes_since_last_save: writes, fnd_counters_id: id },
      Stats: { expired_keys: expired, keyspace_hits: hits, keyspace_misses: misses },
      Keyspace: keyspaceFields(db.app.totals),
    }
    return verbatim(formatInfo(sections, words.slice(1)))
  },
  dbsize: db => db.keyCount,
  time: ({ nowMs }) => [String(Math.floor(nowMs / 1000)), String((nowMs % 1000) * 1000)],
  publish: publish(false),
  spublish: publish(true),
  echo: (_, [, message]) => message,
  ping(_, words) {
    if (words.length > 2) failArity('ping')
    return words[1] ?? status('PONG')
  },
  select(db, [, index]) {
    db.app.selected = databaseOf(db, index)
    return ok
  },
  swapdb,
  'fnd.events': events,
  unwatch: () => ok,
}
