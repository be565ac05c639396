import type { UndoLog } from '../base/undo-log.ts'
import type { LoggedMessage } from '../encoding/message-command.ts'

/** The memory of a published message, without its bytes. */
export const MESSAGE_BYTES = 600

/** Delivers pub/sub messages to the clients of this replica. It is called within a command, and must not throw. */
export interface MessageListener {
  /** The bytes of the message are valid only during the call. */
  published(message: LoggedMessage): void
  /** Called when the state was replaced by one that may include commands which have not executed here. */
  skipped(): void
}

/** Passes the messages of commands to the listeners. Those differ between replicas, so nothing here is metered. */
export class Messages {
  readonly listeners: Set<MessageListener> = new Set()

  /** Reports a message when the open attempt commits. Its bytes must stay valid until then. */
  publish(undo: UndoLog, message: LoggedMessage): void {
    const commit = () => {
      for (const listener of this.listeners) listener.published(message)
    }
    undo.add({ rollBack: () => {}, commit })
  }
}
