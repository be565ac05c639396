import { existsSync, writeFileSync } from 'node:fs'
import { isIP } from 'node:net'
import { join } from 'node:path'
import { unencrypted } from '../../consensus/base/input.ts'
import { makeDirectory } from '../../consensus/storage/files.ts'
import { createCa, type Issued, issue, type Validity } from '../../consensus/tls/ca.ts'
import { readPem } from '../../consensus/tls/certificate.ts'
import { Exit } from '../base/output.ts'
import { printError } from '../base/print-error.ts'
import type { ParsedInput } from '../base/settings.ts'
import { configurationError } from '../base/settings.ts'
import type { certs } from '../definitions/commands.ts'

const DAY_MS = 86_400_000
const CA_DAYS = 3650

/** Certificates are backdated by this much to tolerate clock skew. */
const EARLY_MS = 3_600_000

/** Added to every certificate, so that local commands can connect over loopback. */
const LOCAL = ['localhost', '127.0.0.1', '::1']

export async function runCerts({ settings, positionals }: ParsedInput<typeof certs.flags>): Promise<number> {
  const [directory = '', ...machines] = positionals
  const names = machines.map(namesOf)
  try {
    makeDirectory(directory)
    const ca = await pair(directory, 'ca', () => createCa('epaxos CA', validFor(CA_DAYS)))
    for (const own of names) {
      const all = [...new Set([...own, ...LOCAL])]
      // IPv6 addresses contain colons, which some systems do not allow in file names.
      const file = (own[0] as string).replaceAll(':', '-')
      await pair(directory, file, () =>
        issue({ ...ca, key: unencrypted(ca.key) }, { names: all, ...validFor(settings.days) }),
      )
    }
    return Exit.done
  } catch (error) {
    printError(`certs: ${(error as Error).message}`)
    return Exit.failed
  }
}

/** The names and addresses of one machine. Throws an `EpaxosError` with code `configuration`. */
function namesOf(machine: string): string[] {
  const names = machine.split(',').map((name) => name.trim())
  for (const [i, name] of names.entries()) {
    // The first name is also that of the files, so only the others may be wildcards.
    if (isIP(name) === 0 && !isHostName(i === 0 ? name : name.replace(/^\*\./, '')))
      throw configurationError(`invalid MACHINE: must be a host name or IP address, got ${name}`)
  }
  if (names[0]?.toLowerCase() === 'ca')
    throw configurationError('invalid MACHINE: the name ca is reserved for the CA files')
  return names
}

function isHostName(name: string): boolean {
  return name.length <= 253 && name.split('.').every((label) => /^(?!-)[a-z\d_-]{1,63}(?<!-)$/i.test(label))
}

function validFor(days: number): Validity {
  const now = Date.now()
  return { notBefore: new Date(now - EARLY_MS), notAfter: new Date(now + days * DAY_MS) }
}

/** Loads the certificate and key called `name`, or creates them with `make` if they do not exist. */
async function pair(directory: string, name: string, make: () => Promise<Issued>): Promise<Issued> {
  const [cert, key] = [join(directory, `${name}.crt`), join(directory, `${name}.key`)]
  const [hasCert, hasKey] = [existsSync(cert), existsSync(key)]
  if (hasCert !== hasKey) throw new Error(`${hasCert ? cert : key} exists without ${hasCert ? key : cert}`)
  if (hasCert) {
    process.stdout.write(`kept     ${cert}  ${key}\n`)
    return { cert: readPem(cert, 'certificate'), key: readPem(key, 'key') }
  }
  const made = await make()
  writeFileSync(key, made.key, { mode: 0o600, flag: 'wx' })
  writeFileSync(cert, made.cert, { flag: 'wx' })
  process.stdout.write(`created  ${cert}  ${key}\n`)
  return made
}
