/** Reads and writes the kernel's `sockaddr_in` and `sockaddr_in6`. Pure. */
import { AF_INET, AF_INET6 } from '../../../linux/constants.ts'

const mappedPrefix = '00000000000000000000ffff'
/** 127.0.0.1 and 0.0.0.0, the same mapped to IPv6, and `::1` and `::`. */
const localHosts = new RegExp(`^(?:(?:${mappedPrefix})?(?:7f000001|0{8})|0{31}[01])$`)

/** 127.0.0.1, which for IPv6 is mapped. */
export function loopbackName(family: number, port: number): Buffer {
  const name = Buffer.alloc(family === AF_INET ? 16 : 28)
  name.writeUInt16LE(family, 0)
  name.writeUInt16BE(port, 2)
  if (family === AF_INET) name.write('7f000001', 4, 'hex')
  else name.write(`${mappedPrefix}7f000001`, 8, 'hex')
  return name
}

/** An IPv4 address that is mapped to IPv6 gives the IPv4 address. IPv6 has all its eight groups. */
export function hostOf(name: Buffer): string {
  if (name.readUInt16LE(0) === AF_INET) return name.subarray(4, 8).join('.')
  const hex = name.toString('hex', 8, 24)
  return hex.startsWith(mappedPrefix)
    ? name.subarray(20, 24).join('.')
    : hex.replace(/.{4}\B/g, '$&:')
}

export function isNetworkName(name: Buffer | undefined): name is Buffer {
  return name !== undefined && [AF_INET, AF_INET6].includes(name.readUInt16LE(0))
}

/** The port, if the address is one by which a program means its own machine. */
export function localPortOf(name: Buffer): number | undefined {
  const family = name.readUInt16LE(0)
  if (family !== AF_INET && family !== AF_INET6) return undefined
  const host = family === AF_INET ? name.subarray(4, 8) : name.subarray(8, 24)
  return localHosts.test(host.toString('hex')) ? name.readUInt16BE(2) : undefined
}
