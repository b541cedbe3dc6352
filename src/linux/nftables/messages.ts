/** Encodes the netlink messages that create an nftables table and change its sets. Pure. */
import { NLM_F_ACK, NLM_F_CREATE, NLM_F_REQUEST } from '../constants.ts'
import { type Attribute, dataOf, encodeAttributes, listOf, padded } from './attributes.ts'
import * as nft from './constants.ts'
import type { Rule } from './rules.ts'

export type Scalar = string | number

export function addressBytes(address: Scalar): Uint8Array {
  return Uint8Array.from(String(address).split('.'), Number)
}

/** Takes an IPv6 address without a zone or a dotted part. */
export function address6Bytes(address: Scalar): Uint8Array {
  const [head = [], tail = []] = String(address)
    .split('::')
    .map(part => part.split(':').filter(Boolean))
  const groups = [...head, ...Array(8 - head.length - tail.length).fill(''), ...tail]
  return Uint8Array.fromHex(groups.map(group => group.padStart(4, '0')).join(''))
}

const oneByte = (value: Scalar): Uint8Array => Uint8Array.of(Number(value))

/** In the host's byte order. */
export function wordBytes(value: Scalar): Uint8Array {
  return new Uint8Array(Uint32Array.of(Number(value)).buffer)
}

export function portBytes(port: Scalar): Uint8Array {
  return Uint8Array.of(Number(port) >> 8, Number(port))
}

/** The kernel only stores the ids. `nft list ruleset` needs them to print the elements. */
const types = {
  address: { id: 7, bytes: 4, encode: addressBytes },
  address6: { id: 8, bytes: 16, encode: address6Bytes },
  family: { id: 2, bytes: 1, encode: oneByte },
  protocol: { id: 12, bytes: 1, encode: oneByte },
  port: { id: 13, bytes: 2, encode: portBytes },
  priority: { id: 23, bytes: 4, encode: wordBytes },
  uid: { id: 24, bytes: 4, encode: wordBytes },
}
const typeIdBits = 6
type TypeName = keyof typeof types

export interface SetDefinition {
  readonly key: readonly TypeName[]
  /** Present for a map. */
  readonly value?: TypeName | readonly TypeName[]
  /** Present for a set that rules fill, with `remember`. */
  readonly memory?: { readonly timeoutMs: number; readonly size: number }
}

export interface ChainDefinition {
  /** Absent for a chain that rules jump to. */
  readonly hook?: { readonly number: number; readonly priority: number; readonly type?: 'nat' }
  readonly rules: readonly Rule[]
}

export interface TableDefinition<SetName extends string = string> {
  readonly name: string
  /** Only its socket can change or remove it, and it goes when that closes. Needs Linux 5.13. */
  readonly isOwned: boolean
  readonly sets: Readonly<Record<SetName, SetDefinition>>
  readonly chains: Readonly<Record<string, ChainDefinition>>
}

export interface Element<SetName extends string = string> {
  readonly set: SetName
  readonly key: readonly Scalar[]
  readonly value?: Scalar | readonly Scalar[]
}

export interface Message {
  readonly type: number
  readonly attributes: readonly Attribute[]
}

function message(type: number, ...attributes: Attribute[]): Message {
  return { type, attributes }
}

/** A table without an owner replaces an existing one of its name. */
export function tableMessages({ name, isOwned, sets, chains }: TableDefinition): Message[] {
  const named: Attribute = [nft.NFTA_TABLE_NAME, name]
  const flags: Attribute = [nft.NFTA_TABLE_FLAGS, isOwned ? nft.NFT_TABLE_F_OWNER : 0]
  const create = message(nft.NFT_MSG_NEWTABLE, named, flags)
  return [
    ...(isOwned ? [] : [create, message(nft.NFT_MSG_DELTABLE, named)]),
    create,
    ...Object.entries(sets).map(([set, definition], id) => setMessage(name, set, definition, id)),
    ...Object.entries(chains).map(([chain, definition]) => chainMessage(name, chain, definition)),
    ...Object.entries(chains).flatMap(([chain, { rules }]) =>
      rules.map(rule =>
        message(
          nft.NFT_MSG_NEWRULE,
          [nft.NFTA_RULE_TABLE, name],
          [nft.NFTA_RULE_CHAIN, chain],
          [nft.NFTA_RULE_EXPRESSIONS, listOf(rule.flat())],
        ),
      ),
    ),
  ]
}

function setMessage(
  table: string,
  name: string,
  { key, value, memory }: SetDefinition,
  id: number,
): Message {
  const attributes: Attribute[] = [
    [nft.NFTA_SET_TABLE, table],
    [nft.NFTA_SET_NAME, name],
    [nft.NFTA_SET_ID, id],
    [nft.NFTA_SET_KEY_TYPE, typeIdOf(key)],
    [nft.NFTA_SET_KEY_LEN, lengthOf(key)],
    [nft.NFTA_SET_USERDATA, byteOrdersOf(key, [value ?? []].flat())],
  ]
  if (value !== undefined) {
    attributes.push(
      [nft.NFTA_SET_FLAGS, nft.NFT_SET_MAP],
      [nft.NFTA_SET_DATA_TYPE, typeIdOf([value].flat())],
      [nft.NFTA_SET_DATA_LEN, lengthOf([value].flat())],
    )
  }
  if (memory !== undefined) {
    const timeout = Buffer.alloc(8)
    timeout.writeBigUInt64BE(BigInt(memory.timeoutMs))
    attributes.push(
      [nft.NFTA_SET_FLAGS, nft.NFT_SET_EVAL | nft.NFT_SET_TIMEOUT],
      [nft.NFTA_SET_TIMEOUT, timeout],
      // The kernel would otherwise look for expired elements every second.
      [nft.NFTA_SET_GC_INTERVAL, memory.timeoutMs],
      [nft.NFTA_SET_DESC, [[nft.NFTA_SET_DESC_SIZE, memory.size]]],
    )
  }
  return { type: nft.NFT_MSG_NEWSET, attributes }
}

function lengthOf(parts: readonly TypeName[]): number {
  const sizes = parts.map(type => types[type].bytes)
  return Math.sumPrecise(parts.length === 1 ? sizes : sizes.map(bytes => Math.ceil(bytes / 4) * 4))
}

function typeIdOf(parts: readonly TypeName[]): number {
  return parts.reduce((all, type) => (all << typeIdBits) | types[type].id, 0)
}

function concatenate(parts: readonly TypeName[], values: readonly Scalar[]): Buffer {
  const encoded = parts.map((type, at) => types[type].encode(values[at] ?? 0))
  // Only the parts of a concatenation are padded.
  return Buffer.concat(parts.length === 1 ? encoded : encoded.map(padded))
}

/** Tells `nft` which of the key and the value it must print in the host's byte order. */
function byteOrdersOf(...keyAndValue: (readonly TypeName[])[]): Uint8Array {
  const [hostOrder, networkOrder] = [1, 2]
  const records = keyAndValue.flatMap(([type, ...others], recordType) => {
    const isWord = type !== undefined && others.length === 0 && types[type].encode === wordBytes
    const order = isWord ? hostOrder : networkOrder
    return [recordType, 4, ...wordBytes(order)]
  })
  return Uint8Array.from(records)
}

function chainMessage(table: string, name: string, { hook }: ChainDefinition): Message {
  const attributes: Attribute[] = [
    [nft.NFTA_CHAIN_TABLE, table],
    [nft.NFTA_CHAIN_NAME, name],
  ]
  if (hook !== undefined) {
    const position: Attribute[] = [
      [nft.NFTA_HOOK_HOOKNUM, hook.number],
      [nft.NFTA_HOOK_PRIORITY, hook.priority],
    ]
    attributes.push([nft.NFTA_CHAIN_TYPE, hook.type ?? 'filter'], [nft.NFTA_CHAIN_HOOK, position])
  }
  return { type: nft.NFT_MSG_NEWCHAIN, attributes }
}

export function elementMessage<SetName extends string>(
  table: TableDefinition<SetName>,
  action: 'add' | 'delete',
  { set, key, value = 0 }: Element<SetName>,
): Message {
  const definition = table.sets[set]
  const element: Attribute[] = [[nft.NFTA_SET_ELEM_KEY, dataOf(concatenate(definition.key, key))]]
  if (action === 'add' && definition.value !== undefined) {
    const data = concatenate([definition.value].flat(), [value].flat())
    element.push([nft.NFTA_SET_ELEM_DATA, dataOf(data)])
  }
  return message(
    action === 'add' ? nft.NFT_MSG_NEWSETELEM : nft.NFT_MSG_DELSETELEM,
    [nft.NFTA_SET_ELEM_LIST_TABLE, table.name],
    [nft.NFTA_SET_ELEM_LIST_SET, set],
    [nft.NFTA_SET_ELEM_LIST_ELEMENTS, listOf([element])],
  )
}

const creations = [
  nft.NFT_MSG_NEWTABLE,
  nft.NFT_MSG_NEWSET,
  nft.NFT_MSG_NEWCHAIN,
  nft.NFT_MSG_NEWRULE,
]

/** One transaction. The kernel responds to its last message, and to each one that fails. */
export function encodeBatch(messages: readonly Message[]): Buffer {
  const body = messages.map(({ type, attributes }, at) => {
    const create = creations.includes(type) ? NLM_F_CREATE | nft.NLM_F_APPEND : 0
    const ack = at === messages.length - 1 ? NLM_F_ACK : 0
    return frame((nft.NFNL_SUBSYS_NFTABLES << 8) | type, create | ack, attributes)
  })
  return Buffer.concat([frame(nft.NFNL_MSG_BATCH_BEGIN), ...body, frame(nft.NFNL_MSG_BATCH_END)])
}

export const frameHeaderBytes = 20

/** `struct nlmsghdr`, `struct nfgenmsg` and the attributes. */
export function frame(
  type: number,
  flags = 0,
  attributes: readonly Attribute[] = [],
  resource: number = nft.NFNL_SUBSYS_NFTABLES,
): Buffer {
  const bytes = Buffer.concat([Buffer.alloc(frameHeaderBytes), encodeAttributes(attributes)])
  bytes.writeUInt32LE(bytes.length, 0)
  bytes.writeUInt16LE(type, 4)
  bytes.writeUInt16LE(NLM_F_REQUEST | flags, 6)
  bytes.writeUInt8(nft.NFPROTO_INET, 16)
  bytes.writeUInt16BE(resource, 18)
  return bytes
}
