import type { Bytes } from '../../store/redis/codec.ts'
import {
  addElement,
  addToDense,
  decodeRegisters,
  encodeDense,
  encodeSparse,
  estimateCount,
  holdsDense,
  isDense,
  registerCount,
} from '../data/hyperloglog.ts'
import type { Keyspace } from '../data/keyspace.ts'
import { editString } from '../data/string-editor.ts'
import { ok } from '../reply.ts'
import type { Args } from '../types.ts'
import type { Family } from './arguments.ts'

interface Counter {
  readonly registers: Uint8Array
  readonly isDense: boolean
}

/** What a pass over the registers costs, in rows. */
const stepsPerCounter = 20
/** For more elements it is cheaper to decode all registers. */
const mostElementsInPlace = 10

function load(db: Keyspace, key: Bytes): Counter {
  db.store.charge(stepsPerCounter)
  const head = db.find(key, 'string')
  if (head === undefined) return { registers: new Uint8Array(registerCount), isDense: false }
  const value = db.readString(head)
  return { registers: decodeRegisters(value), isDense: isDense(value) }
}

function loadUnion(db: Keyspace, [first = '', ...others]: Args): Counter {
  let { registers, isDense } = load(db, first)
  for (const key of others) {
    const other = load(db, key)
    isDense ||= other.isDense
    for (let index = 0; index < registerCount; index++) {
      registers[index] = Math.max(registers[index] as number, other.registers[index] as number)
    }
  }
  return { registers, isDense }
}

function save(db: Keyspace, key: Bytes, { registers, isDense }: Counter): void {
  const sparse = isDense ? undefined : encodeSparse(registers)
  const value = sparse ?? encodeDense(registers)
  db.checkValueSize(value.length)
  if (sparse !== undefined || db.open(key, 'string').count > value.length) {
    db.writeString(key, value)
    return db.notify('pfadd', key)
  }
  // The editor writes only the pages that differ.
  const string = editString(db, key)
  string.write(0, value)
  string.save('pfadd')
}

export const hyperLogLogCommands: Family = {
  pfadd(db, [, key, ...elements]) {
    const string = editString(db, key)
    if (elements.length <= mostElementsInPlace && holdsDense(string)) {
      for (const element of elements) addToDense(string, element)
      if (!string.isChanged) return 0
      string.save('pfadd')
      return 1
    }
    const counter = load(db, key)
    db.store.charge(elements.length / 2)
    let isChanged = db.find(key) === undefined
    for (const element of elements) if (addElement(counter.registers, element)) isChanged = true
    if (isChanged) save(db, key, counter)
    return Number(isChanged)
  },
  /** Unlike Redis it does not cache the count in the value, which would cost a log entry. */
  pfcount: (db, words) => estimateCount(loadUnion(db, words.slice(1)).registers),
  pfmerge(db, words) {
    save(db, words[1], loadUnion(db, words.slice(1)))
    return ok
  },
}
