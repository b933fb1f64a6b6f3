/** Detaches the consumers when the process exits, so that their records do not wait for the ack timeout. */
import { binding, type NativeConsumer } from './native.js'
import { afterwards } from './port.js'

/** Weak, because a consumer that is garbage-collected detaches. The `exit` listener exists only while there are any. */
const attached = new Set<WeakRef<NativeConsumer>>()

/** Returns a function that unregisters the consumer. */
export function leaveAtExit(consumer: NativeConsumer): () => void {
  const weak = new WeakRef(consumer)
  if (attached.size === 0) process.on('exit', leave)
  attached.add(weak)
  const forget = (): void => {
    if (attached.delete(weak) && attached.size === 0) process.off('exit', leave)
  }
  afterwards.register(consumer, forget)
  return forget
}

function leave(): void {
  binding.leaveAtExit([...attached].flatMap((weak) => weak.deref() ?? []))
}
