/** The conditions for a loopback address, one for each family. Pure. */
import { address6Bytes } from '../../linux/nftables/messages.ts'
import { equals, type Field, fields, type Rule } from '../../linux/nftables/rules.ts'
import { loopbackFirstByte } from '../name-address.ts'
import { isIpv4, isIpv6 } from '../rulesets.ts'

function isLoopback(firstByte: Field, address6: Field): Rule[] {
  return [
    [isIpv4, equals(firstByte, Uint8Array.of(loopbackFirstByte))],
    [isIpv6, equals(address6, address6Bytes('::1'))],
  ]
}

export const goesToLoopback = isLoopback(fields.destinationFirstByte, fields.destination6)
export const comesFromLoopback = isLoopback(fields.sourceFirstByte, fields.source6)
