import { expect, test } from 'bun:test'
import { contains, subnetOf } from '../../src/base/parse/subnet.ts'
import { chooseSiblingSubnet, siblingAddressOf } from '../../src/network/name-address.ts'
import { addressesIn } from '../../src/network/surroundings.ts'

const listOf = (text: string) => text.split(' ').filter(Boolean).map(subnetOf)

test.each([
  ['a plain host', '0.0.0.0/0 172.17.0.0/16 192.168.1.0/24', '', '10.251.248.0'],
  ['a VPN that overrides the default route', '0.0.0.0/1 128.0.0.0/1', '', '10.251.248.0'],
  ['a route to the first choice', '10.248.0.0/13', '', '10.247.248.0'],
  ['a node in a neighbouring subnet', '10.251.0.7', '', '10.250.248.0'],
  ['a route to all of 10.0.0.0/8', '10.0.0.0/8', '', '172.16.248.0'],
  ["Docker's own pools", '', '10.0.0.0/8 172.16.0.0/12', '192.168.248.0'],
  ["free space only in Docker's pools", '10.0.0.0/8 172.16.0.0/15', '', '172.18.248.0'],
  [
    'routes to every private range',
    '10.0.0.0/8 10.251.0.0/16 172.16.0.0/12 192.168.0.0/16',
    '',
    '10.250.248.0',
  ],
])('the subnet for siblings with %s', (_, used, pools, address) => {
  const chosen = chooseSiblingSubnet({ used: listOf(used), pools: listOf(pools) })
  expect(chosen).toEqual({ address, prefixLength: 22 })
})

test('each name gets an address of its own, until the subnet is full', () => {
  const subnet = subnetOf('10.251.248.0/22')
  const taken = new Set<string>()
  for (let count = 0; count < 4 * 254; count++)
    taken.add(siblingAddressOf(`service-${count}`, subnet, taken) ?? expect.unreachable())
  expect(taken.size).toBe(4 * 254)
  expect([...taken].filter(one => !contains(subnet, one) || /\.(?:0|255)$/.test(one))).toEqual([])
  expect(siblingAddressOf('another', subnet, taken)).toBeUndefined()
})

test('name servers are found also behind the resolver of Docker', () => {
  const text = 'nameserver 127.0.0.11\r\n# ExtServers: [host(10.0.0.2) 999.1.1.1]\r\n'
  expect(addressesIn(text)).toEqual(listOf('127.0.0.11 10.0.0.2'))
})
