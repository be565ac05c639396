/**
 * Whether a certificate is valid for a host. The client library uses this file and also runs in browsers, so it loads
 * the modules of Node.js only when it is called.
 */
import type { X509Certificate } from 'node:crypto'
import type { PeerCertificate } from 'node:tls'

/** Whether the certificate is valid for the host name or IP address. */
export function namesHost(certificate: X509Certificate, host: string): boolean {
  const { isIP } = process.getBuiltinModule('node:net')
  const name = host.replace(/^\[|\]$/g, '')
  const found = isIP(name) > 0 ? certificate.checkIP(name) : certificate.checkHost(name, { subject: 'never' })
  return found !== undefined
}

/**
 * The option of this name for every outgoing TLS connection. It is the check of Node.js, except that it accepts an IPv6
 * address that the certificate lists: some releases, such as 26.5, take that for a DNS name, and refuse it.
 * @param host a name or an IP address, without brackets
 */
export function checkServerIdentity(host: string, certificate: PeerCertificate): Error | undefined {
  const error = process.getBuiltinModule('node:tls').checkServerIdentity(host, certificate)
  if (error === undefined || !process.getBuiltinModule('node:net').isIPv6(host)) return error
  const { X509Certificate } = process.getBuiltinModule('node:crypto')
  return namesHost(new X509Certificate(certificate.raw), host) ? undefined : error
}
