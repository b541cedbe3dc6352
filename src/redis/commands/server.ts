/** Commands without keys. A connection answers some itself, except in a transaction or script. */
import { fail } from '../data/failure.ts'
import { formatInfo, keyspaceFields } from '../info.ts'
import { ok, status, verbatim } from '../reply.ts'
import { type Command, type Family, failArity, failSyntax, integer } from './arguments.ts'
import { checkDatabase } from './keys.ts'

const flush: Command = (db, words) => {
  if (words.length > 2 || (words.length === 2 && !/^a?sync$/i.test(words[1]))) failSyntax()
  db.flush()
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
  flushdb: flush,
  flushall: flush,
  /** The leader's part of `INFO`. */
  info(db, words) {
    const { id, hits, misses, expired, writes } = db.context.counters
    const sections = {
      Persistence: { rdb_changes_since_last_save: writes, fnd_counters_id: id },
      Stats: { expired_keys: expired, keyspace_hits: hits, keyspace_misses: misses },
      Keyspace: keyspaceFields(db),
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
  select(_, [, index]) {
    checkDatabase(index)
    return ok
  },
  swapdb(_, [, first, second]) {
    const indexes = [
      integer(first, 'invalid first DB index'),
      integer(second, 'invalid second DB index'),
    ]
    return indexes.some(index => index !== 0) ? fail('DB index is out of range') : ok
  },
  unwatch: () => ok,
}
