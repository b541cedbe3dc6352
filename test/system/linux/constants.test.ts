/** The C compiler compares fnd's copies of the kernel's numbers with the system's headers. */

import { expect, test } from 'bun:test'
import * as constants from '../../../src/linux/constants.ts'
import * as nftables from '../../../src/linux/nftables/constants.ts'
import { numberOf, type SyscallName, syscallNumbers } from '../../../src/linux/numbers.ts'

type Value = readonly [name: string, value: number]

/** Returns the compiler's errors. A name that the headers lack is one too. */
function compare(headers: readonly string[], values: readonly Value[]): string {
  const source = [
    '#define _GNU_SOURCE',
    ...headers.map(header => `#include <${header}.h>`),
    ...values.map(([name, value]) => `_Static_assert((long)(${name}) == ${value}L, "${name}");`),
  ]
  const stdin = Buffer.from(source.join('\n'))
  const { exitCode, stderr } = Bun.spawnSync(['gcc', '-fsyntax-only', '-w', '-xc', '-'], { stdin })
  return exitCode === 0 ? '' : `gcc failed: ${stderr}`
}

// The headers of Debian 12 are older than cachestat, which has one number on all architectures.
const names = Object.keys(syscallNumbers).filter(name => name !== 'cachestat') as SyscallName[]

test('the constants have the values of the headers', () => {
  const headers = [
    ...['fcntl', 'poll', 'signal', 'unistd', 'net/if', 'net/if_arp', 'netinet/in', 'netinet/tcp'],
    ...['inotify', 'ioctl', 'mount', 'prctl', 'resource', 'stat', 'wait'].map(one => `sys/${one}`),
    ...['audit', 'capability', 'close_range', 'filter', 'if_ether'].map(one => `linux/${one}`),
    ...['fanotify', 'magic', 'memfd', 'rtnetlink', 'sched', 'seccomp'].map(one => `linux/${one}`),
    'linux/btrfs_tree',
    'linux/fs',
    'linux/sock_diag',
    'linux/sockios',
    'asm/unistd',
    'stdio',
    'sys/epoll',
  ]
  // The headers of Debian 12 are older than these two.
  const absent = ['MFD_EXEC', 'TCP_RTO_MAX_MS']
  if (process.arch !== 'x64') absent.push('__X32_SYSCALL_BIT')
  // Only the kernel's internal headers define this one.
  absent.push('LOOPBACK_IFINDEX')
  const values = Object.entries(constants).filter(([name]) => !absent.includes(name))
  expect(compare(headers, values)).toBe('')
})

test('the constants of nftables have the values of the headers', () => {
  const parts = ['nfnetlink', 'nfnetlink_log', 'nfnetlink_queue', 'nf_tables', 'nf_tables_compat']
  const headers = ['netlink', 'netfilter', ...parts.map(one => `netfilter/${one}`)]
  expect(
    compare(
      headers.map(one => `linux/${one}`),
      Object.entries(nftables),
    ),
  ).toBe('')
})

test('the system calls have the numbers of this architecture', () => {
  const values = names.map((name): Value => [`__NR_${name}`, numberOf(name)])
  expect(compare(['asm/unistd'], values)).toBe('')
})

test('the system calls of arm64 have the numbers of the generic table, which it uses', () => {
  // The table leaves clone3 to each architecture. Its number is the same on all of them.
  const generic = names.filter(name => name !== 'clone3')
  const values = generic.map((name): Value => [`__NR_${name}`, syscallNumbers[name][1]])
  expect(compare(['asm-generic/unistd'], values)).toBe('')
})

test('a wrong value is found', () => {
  expect(compare(['fcntl'], [['O_PATH', constants.O_CLOEXEC]])).toContain('"O_PATH"')
})
