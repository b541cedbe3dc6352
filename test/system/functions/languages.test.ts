/** Programs on Debian's compilers and runtimes, which `.ci/run` installs. */

import { afterAll, describe, expect, test } from 'bun:test'
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import type { StartSpec } from '../../../src/exec/driver.ts'
import { TestDataDir } from '../../exec/process/process-driver.ts'
import { until } from '../../until.ts'

const place = new TestDataDir()
afterAll(() => place.remove())

const sources = {
  'a.c': `#include <arpa/inet.h>
    #include <stdio.h>
    #include <unistd.h>
    int main(int count, char **args) {
      struct sockaddr_in address = { AF_INET, htons(8080) };
      int fd = socket(AF_INET, SOCK_STREAM, 0);
      puts("fine");
      if (count > 1) fflush(stdout);
      return bind(fd, (void *)&address, sizeof address) || listen(fd, 1) || pause();
    }`,
  'a.rb': `require 'socket'; puts 'fine'; server = TCPServer.new('127.0.0.1', 8080); sleep`,
  'a.php': `<?php if (ctype_digit('1')) echo "fine\\n";
    $server = stream_socket_server('tcp://127.0.0.1:8080'); sleep(600);`,
  'A.java': `class A { public static void main(String[] args) throws Exception {
    long heapMb = Runtime.getRuntime().maxMemory() >> 20;
    boolean fits = heapMb > 256 && heapMb < 384;
    if (fits && java.util.UUID.randomUUID().version() == 4) System.out.println("fine");
    new java.net.ServerSocket(8080).accept();
  } }`,
}

describe.each(['namespaces', 'process'] as const)('at isolation level %s', levelMax => {
  test.each([
    ['ruby', 'ruby a.rb'],
    ['php', 'php a.php'],
    ['java', 'java A.java'],
    ['gcc', './a.out'],
    ['gcc -static', './a.out flush'],
    ['musl-gcc', './a.out flush'],
  ])('a program of %s prints its line, and nothing else, while it runs', async (tool, line) => {
    const [program = '', ...flags] = tool.split(' ')
    if (Bun.which(program) === null)
      throw new Error(`missing: ${program}. Install it (see .ci/run).`)
    const image = place.bundle(
      program,
      'run',
      { ...sources, run: `#!/bin/sh\nexec ${line}` },
      'program',
    )
    const cwd = join(place.dataDir, 'bundles', program)
    if (program.endsWith('gcc')) execFileSync(program, [...flags, 'a.c'], { cwd })
    let printed = ''
    const output = (_id: string, _stream: string, chunk: Uint8Array) => {
      printed += Buffer.from(chunk)
    }
    const env = { FND_SPARE_WORKERS: '0', FND_HOT_START_TIMEOUT_MSECS: '50000' }
    await using driver = await place.open({ output: { output }, levelMax, env })
    const spec = {
      purpose: 'instance',
      image,
      env: {},
      memoryMb: 512,
      network: 'host',
    } as StartSpec
    await driver.start(spec, 'i', new AbortController().signal)
    await until(() => printed.endsWith('\n'), 'the line is logged')
    expect(printed).toBe('fine\n')
  })
})
