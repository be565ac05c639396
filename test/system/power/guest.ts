/** A virtual machine without a network. It uses the host's programs, read-only, and ends with this process. */
import { execSync, spawn } from 'node:child_process'
import { copyFileSync, cpSync, existsSync, realpathSync } from 'node:fs'
import { connect, type Socket } from 'node:net'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { isAvailable } from '../../support/requirements.ts'
import { HANG_MS, until } from '../../support/until.ts'
import { Disk } from './disk.ts'

const INSTALLED = join(import.meta.dirname, '../../../.ci/guest')
const QEMU = 'qemu-system-x86_64'

/** The CPU is always emulated: inside a virtual machine, KVM can start and then halt the guest at an instruction. */
const MACHINE = '-accel tcg -cpu Nehalem -m 2048 -nodefaults -display none -serial stdio -no-reboot'

/** All but the first three only save time under emulation. */
const KERNEL_OPTIONS =
  'console=ttyS0 loglevel=1 panic=-1 mitigations=off norandmaps init_on_alloc=0 cryptomgr.notests tsc=reliable'

/** A serial port, behind which init.sh runs one command line at a time. */
export class Terminal {
  /** The standard input of the running command. */
  readonly input: Socket
  #onLine: (line: string) => void = () => {}

  constructor(socketPath: string) {
    this.input = connect(socketPath)
    // The socket fails only if QEMU exits, which is reported with its output.
    createInterface(this.input)
      .on('line', (line) => this.#onLine(line))
      .on('error', () => {})
  }

  /** Resolves with the exit code. */
  run(command: string, onOutput: (line: string) => void): Promise<number> {
    // The first line break ends any input that an earlier command has read only in part.
    this.input.write(`\nrun ${command}\n`)
    return new Promise((resolve) => {
      this.#onLine = (line) => {
        const code = /^exit code (\d+)$/.exec(line)?.[1]
        if (code === undefined) onOutput(line)
        else resolve(Number(code))
      }
    })
  }
}

export class Guest {
  readonly disks: readonly Disk[]
  /** A terminal for a program that keeps running. */
  readonly terminal: Terminal
  readonly #shell: Terminal

  /**
   * @param directory holds temporary files; the guest can write only to its subdirectory `shared`, as /shared
   * @param packages becomes /node_modules
   */
  static async boot(directory: string, packages: string): Promise<Guest> {
    const missing = [QEMU, 'mkfs.ext4', 'mkfs.xfs', 'mkfs.btrfs'].filter((program) => !isAvailable(program))
    if (!existsSync(INSTALLED)) missing.push("the guest's kernel")
    if (missing.length > 0) throw new Error(`not found: ${missing.join(', ')}; see test/README.md`)

    const root = join(directory, 'root')
    cpSync(join(INSTALLED, 'root'), root, { recursive: true })
    copyFileSync(join(import.meta.dirname, 'init.sh'), join(root, 'init'))
    execSync('find . | box/busybox cpio -o -H newc >../initrd', { cwd: root, stdio: 'pipe' })

    const disks = [0, 1, 2, 3].map((n) => new Disk(join(directory, `disk${n}`)))
    const qemu = spawn(QEMU, qemuArguments(disks, packages), { cwd: directory })
    let output = ''
    for (const stream of [qemu.stdout, qemu.stderr]) stream.on('data', (data) => (output += data))
    process.on('exit', () => qemu.kill('SIGKILL'))
    qemu.on('close', () => abort(`QEMU exited:\n${output}`))
    await until(() => output.includes('the guest is up'), 'the boot of the guest', 3 * HANG_MS)
    return new Guest(directory, disks)
  }

  private constructor(directory: string, disks: readonly Disk[]) {
    this.disks = disks
    this.terminal = new Terminal(join(directory, 'port0'))
    this.#shell = new Terminal(join(directory, 'port1'))
  }

  /** Runs a command line. Resolves with its output, and rejects if it fails. */
  async run(command: string): Promise<string> {
    const timer = setTimeout(abort, 3 * HANG_MS, `the guest hangs in: ${command}`)
    let output = ''
    const code = await this.#shell.run(command, (line) => (output += `${line}\n`))
    clearTimeout(timer)
    if (code !== 0) throw new Error(`${command}: ${output.trim()}`)
    return output.trim()
  }
}

function qemuArguments(disks: readonly Disk[], packages: string): string[] {
  const args = [...MACHINE.split(' '), '-device', 'virtio-serial']
  args.push('-kernel', join(INSTALLED, 'vmlinuz'), '-initrd', 'initrd', '-append', KERNEL_OPTIONS)
  for (const port of ['port0', 'port1']) {
    args.push('-chardev', `socket,id=${port},path=${port},server=on,wait=off`)
    args.push('-device', `virtserialport,chardev=${port}`)
  }
  for (const { socketPath } of disks) {
    args.push('-drive', `file=nbd:unix:${socketPath},format=raw,if=virtio,cache=writeback,werror=report`)
  }
  const readOnly = { usr: '/usr', node: join(process.execPath, '../..'), node_modules: realpathSync(packages) }
  for (const [tag, path] of Object.entries(readOnly)) {
    args.push('-virtfs', `local,path=${path},mount_tag=${tag},security_model=none,readonly=on`)
  }
  return [...args, '-virtfs', 'local,path=shared,mount_tag=shared,security_model=none']
}

/** Ends the run, because no case can continue without the guest. */
function abort(reason: string): never {
  console.error(reason)
  process.exit(1)
}
