/**
 * Builds a minimal executable that sleeps until it is killed, to keep a namespace alive, and one
 * that exits at once. Each is an ELF header, one program header and a few instructions, so no image
 * has to be pulled for it (elf(5); the encodings are from the processors' manuals). Pure.
 */

const elfHeaderBytes = 64
const programHeaderBytes = 56
const loadAddress = 0x400000n

interface Machine {
  /** e_machine of the ELF header. */
  readonly machine: number
  readonly pause: Uint8Array
  readonly exit: Uint8Array
}

const machines: Readonly<Record<'x64' | 'arm64', Machine>> = {
  x64: {
    machine: 62,
    // mov eax, 34 (pause); syscall; jmp to the start
    pause: Uint8Array.of(0xb8, 0x22, 0, 0, 0, 0x0f, 0x05, 0xeb, 0xf7),
    // mov eax, 60 (exit); xor edi, edi; syscall
    exit: Uint8Array.of(0xb8, 0x3c, 0, 0, 0, 0x31, 0xff, 0x0f, 0x05),
  },
  arm64: {
    machine: 183,
    // x0 to x3 = 0; x8 = 73 (ppoll); svc 0; branch to the start
    pause: instructions([
      0xd2800000, 0xd2800001, 0xd2800002, 0xd2800003, 0xd2800928, 0xd4000001, 0x17fffffa,
    ]),
    // x0 = 0; x8 = 93 (exit); svc 0
    exit: instructions([0xd2800000, 0xd2800ba8, 0xd4000001]),
  },
}

function instructions(words: readonly number[]): Uint8Array {
  const bytes = Buffer.alloc(words.length * 4)
  words.forEach((word, index) => {
    bytes.writeUInt32LE(word, index * 4)
  })
  return bytes
}

/** `cpu` is a value of `process.arch`. */
export function pauseProgram(cpu: 'x64' | 'arm64'): Uint8Array {
  return executableOf(machines[cpu].machine, machines[cpu].pause)
}

export function exitProgram(cpu: 'x64' | 'arm64'): Uint8Array {
  return executableOf(machines[cpu].machine, machines[cpu].exit)
}

function executableOf(machine: number, code: Uint8Array): Uint8Array {
  const size = elfHeaderBytes + programHeaderBytes + code.length
  const file = Buffer.alloc(size)
  // 64 bits, little endian, version 1.
  file.set([0x7f, 0x45, 0x4c, 0x46, 2, 1, 1])
  file.writeUInt16LE(2, 16)
  file.writeUInt16LE(machine, 18)
  file.writeUInt32LE(1, 20)
  file.writeBigUInt64LE(loadAddress + BigInt(elfHeaderBytes + programHeaderBytes), 24)
  file.writeBigUInt64LE(BigInt(elfHeaderBytes), 32)
  file.writeUInt16LE(elfHeaderBytes, 52)
  file.writeUInt16LE(programHeaderBytes, 54)
  file.writeUInt16LE(1, 56)
  // One segment, the whole file, readable and executable.
  file.writeUInt32LE(1, 64)
  file.writeUInt32LE(5, 68)
  file.writeBigUInt64LE(loadAddress, 80)
  file.writeBigUInt64LE(loadAddress, 88)
  file.writeBigUInt64LE(BigInt(size), 96)
  file.writeBigUInt64LE(BigInt(size), 104)
  file.writeBigUInt64LE(4096n, 112)
  file.set(code, elfHeaderBytes + programHeaderBytes)
  return file
}
