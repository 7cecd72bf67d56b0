package dispatch

// LeaveMemory charges all ledger memory except the given bytes, as if other groups used it.
func (d *Dispatcher) LeaveMemory(bytes int64) { d.bytes.Add(ledgerBytesMax - bytes) }

// Bytes returns the memory of all ledgers.
func (d *Dispatcher) Bytes() int64 { return d.bytes.Load() }
