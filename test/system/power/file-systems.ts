/** The file systems under test. */
import { execFileSync } from 'node:child_process'
import { closeSync, ftruncateSync, openSync, readSync } from 'node:fs'
import { BLOCK_BYTES, type Image, ZEROS } from './image.ts'

/** A small ext4 gets the block size of a large one, and is not initialized in the background. */
const MAKE_EXT4 = 'mkfs.ext4 -q -T default -E lazy_itable_init=0'

export const FILE_SYSTEMS = {
  ext4: { make: MAKE_EXT4, mount: 'mount -t ext4' },
  xfs: { make: 'mkfs.xfs -q', mount: 'mount -t xfs' },
  btrfs: { make: 'mkfs.btrfs -q -m single', mount: 'mount -t btrfs' },
  'ext4-writeback': { make: MAKE_EXT4, mount: 'mount -t ext4 -o data=writeback,noauto_da_alloc' },
}

export type FileSystem = keyof typeof FILE_SYSTEMS

/** mkfs.xfs makes a file system below 300 MB only in the environment of its own test suite. */
const SMALL_XFS = { TEST_DIR: '1', TEST_DEV: '1', QA_CHECK_FS: '1' }

/** Returns the image of an empty file system. It overwrites the file at `path`. */
export function format(fileSystem: FileSystem, mib: number, path: string): Image {
  const file = openSync(path, 'w+')
  ftruncateSync(file, mib << 20)
  const [program, ...args] = FILE_SYSTEMS[fileSystem].make.split(' ')
  execFileSync(program as string, [...args, path], { env: { ...process.env, ...SMALL_XFS }, stdio: 'pipe' })
  const image: Image = new Map()
  const block = Buffer.alloc(BLOCK_BYTES)
  for (let n = 0; readSync(file, block) > 0; n++) if (!block.equals(ZEROS)) image.set(n, Buffer.from(block))
  closeSync(file)
  return image
}

/** Returns the command that mounts the guest's disk number `disk` at /d0, /d1, … */
export function mountCommand(fileSystem: FileSystem, disk: number): string {
  return `${FILE_SYSTEMS[fileSystem].mount} /dev/vd${'abcd'[disk]} /d${disk}`
}
