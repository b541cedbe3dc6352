/** Arithmetic on IPv4 addresses and subnets. Pure. */

export interface Subnet {
  readonly address: string
  readonly prefixLength: number
}

/** Takes valid text such as `10.0.0.0/8`. An address alone is a subnet of one. */
export function subnetOf(text: string): Subnet {
  const [address = '', prefixLength = 32] = text.split('/')
  return { address, prefixLength: Number(prefixLength) }
}

export function sizeOf({ prefixLength }: Subnet): number {
  return 2 ** (32 - prefixLength)
}

export function maskOf(subnet: Subnet): string {
  return addressOf(2 ** 32 - sizeOf(subnet))
}

/** Returns the address that lies `offset` above the start of the subnet. */
export function addressAt({ address }: Subnet, offset: number): string {
  return addressOf(numberOf(address) + offset)
}

export function overlaps(a: Subnet, b: Subnet): boolean {
  const size = Math.max(sizeOf(a), sizeOf(b))
  return Math.floor(numberOf(a.address) / size) === Math.floor(numberOf(b.address) / size)
}

export function contains(subnet: Subnet, address: string): boolean {
  return overlaps(subnet, { address, prefixLength: 32 })
}

function numberOf(address: string): number {
  return address.split('.').reduce((sum, byte) => sum * 256 + Number(byte), 0)
}

function addressOf(number: number): string {
  return [24, 16, 8, 0].map(shift => (number >>> shift) & 0xff).join('.')
}
