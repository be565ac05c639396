import { type Client, connect } from '../../client/index.ts'
import { CommandError, EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { type clientFlags, targetOf } from './http.ts'
import { defined, type ParsedInput } from './settings.ts'

/**
 * Connects a library client, which fails over to another replica. Rejects with a `CommandError`, or with an
 * `EpaxosError` with code `configuration`.
 */
export async function clientOf(given: Pick<ParsedInput<typeof clientFlags>, 'settings' | 'origins'>): Promise<Client> {
  const { urls, ca, timeoutMs, password } = targetOf(given)
  const { user } = given.settings
  const who = user === undefined ? { secret: password } : { user, password }
  const tls = ca === undefined ? undefined : { ca }
  try {
    return await connect(urls, { ...defined({ ...who, tls }), requestTimeoutMs: timeoutMs })
  } catch (error) {
    if (!(error instanceof EpaxosError) || error.code === ErrorCode.configuration) throw error
    throw new CommandError(error.code, 'refused', error.message)
  }
}
