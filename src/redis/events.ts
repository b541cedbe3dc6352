/** Keyspace events: their names, their channels, and the setting `notify-keyspace-events`. */
import type { Bytes } from '../store/redis/codec.ts'

export const eventsSetting = 'notify-keyspace-events'

/** A letter's position is its bit in the stored flags. Redis prints the letters in this order. */
const letters = 'g$lshzxetdnKE'
const bitOf = (letter: string): number => 1 << letters.indexOf(letter)
/** What `A` stands for. */
const allClasses = bitOf('n') - 1

const eventsByClass = {
  g: [
    'del',
    'expire',
    'persist',
    'rename_from',
    'rename_to',
    'move_from',
    'move_to',
    'copy_to',
    'restore',
  ],
  $: ['set', 'setrange', 'setbit', 'append', 'incrby', 'incrbyfloat', 'pfadd'],
  l: ['lpush', 'rpush', 'lpop', 'rpop', 'linsert', 'lset', 'lrem', 'ltrim', 'sortstore'],
  s: ['sadd', 'srem', 'spop', 'sunionstore', 'sinterstore', 'sdiffstore'],
  h: ['hset', 'hincrby', 'hincrbyfloat', 'hdel'],
  z: [
    'zadd',
    'zincr',
    'zrem',
    'zremrangebyrank',
    'zremrangebyscore',
    'zremrangebylex',
    'zpopmin',
    'zpopmax',
    'zunionstore',
    'zinterstore',
    'zdiffstore',
    'zrangestore',
  ],
  t: [
    'xadd',
    'xtrim',
    'xdel',
    'xsetid',
    'xgroup-create',
    'xgroup-setid',
    'xgroup-destroy',
    'xgroup-createconsumer',
    'xgroup-delconsumer',
  ],
  x: ['expired'],
  n: ['new'],
} as const

export type EventName = (typeof eventsByClass)[keyof typeof eventsByClass][number]

const classBits = new Map<string, number>(
  Object.entries(eventsByClass).flatMap(([letter, names]) =>
    names.map(name => [name, bitOf(letter)] as const),
  ),
)

/** Returns the flags, or the reason for which the text is refused. */
export function parseEventFlags(text: Bytes): number | string {
  let flags = 0
  for (const letter of text) {
    if (letter === 'm') return "fnd has no events for missed keys; leave out 'm'"
    if (letter !== 'A' && !letters.includes(letter)) {
      return "Invalid event class character. Use 'Ag$lshzxeKEtdn'."
    }
    flags |= letter === 'A' ? allClasses : bitOf(letter)
  }
  return flags
}

export function formatEventFlags(flags: number): string {
  const text = [...letters].filter(letter => flags & bitOf(letter)).join('')
  return text.replace(letters.slice(0, letters.indexOf('n')), 'A')
}

/** The channels and messages that announce an event, as far as the flags ask for them. */
export function messagesOf(
  flags: number,
  database: number,
  event: EventName,
  key: Bytes,
): [channel: Bytes, message: Bytes][] {
  const messages: [Bytes, Bytes][] = []
  if ((flags & (classBits.get(event) ?? 0)) === 0) return messages
  if (flags & bitOf('K')) messages.push([`__keyspace@${database}__:${key}`, event])
  if (flags & bitOf('E')) messages.push([`__keyevent@${database}__:${event}`, key])
  return messages
}
