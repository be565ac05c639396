// Preloaded into a replica without peers, this holds outgoing TCP connections until SIGUSR2. Only the cluster of the
// warm-up opens any, so the warm-up cannot end before the test has observed it, however fast the machine is.
import { once } from 'node:events'
import { Socket } from 'node:net'

const released = once(process, 'SIGUSR2')
const { connect } = Socket.prototype
Socket.prototype.connect = function (...args) {
  // The lock of the data directory is a Unix socket.
  if (args.flat()[0].path) return connect.apply(this, args)
  this.connecting = true
  void released.then(() => this.destroyed || connect.apply(this, args))
  return this
}
