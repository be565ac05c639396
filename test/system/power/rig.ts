/** What all cases share: one guest, an agent in it that runs workloads, and one on the host that checks their files. */
import { execSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { freePorts } from '../../support/ports.ts'
import { Agent, bundleAgent } from './agent.ts'
import { type FileSystem, mountCommand } from './file-systems.ts'
import { Guest } from './guest.ts'
import type { Image } from './image.ts'

export class Rig {
  /** The host's directory for temporary files. */
  readonly directory: string
  readonly guest: Guest
  readonly inGuest: Agent
  readonly onHost: Agent
  /** The peer address of the replica on each disk, both in the guest and on the host. */
  readonly addresses: readonly string[]
  /** How many power cuts have passed their check. */
  passedCuts = 0

  /** @param project a directory with `dist` and `node_modules` */
  static async start(project: string): Promise<Rig> {
    const directory = mkdtempSync(join(tmpdir(), 'epaxos-power-'))
    process.on('exit', () => rmSync(directory, { recursive: true, force: true, maxRetries: 3 }))
    mkdirSync(join(directory, 'shared'))
    const [program, packages] = [join(directory, 'shared/agent.cjs'), join(project, 'node_modules')]
    await bundleAgent(project, program)
    const guest = await Guest.boot(directory, packages)
    return new Rig(directory, guest, Agent.onHost(program, packages), await freePorts(guest.disks.length))
  }

  private constructor(directory: string, guest: Guest, onHost: Agent, ports: readonly number[]) {
    this.directory = directory
    this.guest = guest
    this.inGuest = Agent.inGuest(guest.terminal, '/shared/agent.cjs')
    this.onHost = onHost
    this.addresses = ports.map((port) => `127.0.0.1:${port}`)
  }

  /** Loads the images into the first disks, and mounts them. The kernel recovers a file system that lost its power. */
  async mount(fileSystem: FileSystem, images: readonly Image[]): Promise<void> {
    for (const [n, image] of images.entries()) this.guest.disks[n]?.load(image)
    await this.guest.run(images.map((_, n) => mountCommand(fileSystem, n)).join(' && '))
  }

  /** Stops recording, closes the guest's replicas, and unmounts all disks, which discards their page cache. */
  async unmount(): Promise<void> {
    for (const disk of this.guest.disks) disk.record = disk.fails = null
    await this.inGuest.call('closeAll')
    await this.guest.run('while read -r _ at _; do case $at in /d?) umount $at || exit; esac; done </proc/mounts')
  }

  /** Copies the mounted /d0, /d1, … to {@link directory}, without sockets and without anything named `filler`. */
  async copyToHost(): Promise<void> {
    // Each write to a shared directory is slow, and tar makes small ones.
    await this.guest.run(
      'tar cf /tmp/tar --no-recursion $(find d? ! -path "*/filler*") && dd if=/tmp/tar of=/shared/tar bs=4M',
    )
    execSync('rm -rf d? && tar xmf shared/tar', { cwd: this.directory })
  }

  /** Kills the process of the guest's replicas. */
  async kill(): Promise<void> {
    await this.guest.run(`kill -KILL ${await this.inGuest.call('pid')}`)
    await this.inGuest.exited()
  }
}
