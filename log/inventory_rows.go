package log

// This file keeps a log's rows in the inventory, against which recover_check.go checks its files.

// noteState records a recovery state that is durable, together with its directory entry.
func (l *Log) noteState(s recoveryState) {
	l.o.Inventory.Set(l.o.Name, int64(s.seq), int64(s.start), int64(s.flushed))
}

// notedState returns the fields that noteState has recorded.
func (l *Log) notedState() (_ recoveryState, ok bool) {
	row := l.o.Inventory.Get(l.o.Name)
	if len(row) < 3 {
		return recoveryState{}, false
	}
	return recoveryState{seq: uint64(row[0]), start: Offset(row[1]), flushed: Offset(row[2])}, true
}

func (l *Log) mapsRow() string { return l.o.Name + "/*" }

// noteMapsLocked records where the extent maps end, and reports whether that has changed. Below the
// recovery point, nothing else shows that a segment needs a map. The caller holds l.flushing.
func (l *Log) noteMapsLocked() (isChanged bool) {
	if l.o.Inventory == nil {
		return false
	}
	var row []int64
	for _, s := range l.set.Load().list {
		end, err := s.extents.Load().StoredEnd()
		if err != nil {
			return false // The previous row stays.
		}
		if end > 0 {
			row = append(row, int64(s.base), end)
		}
	}
	return l.o.Inventory.Set(l.mapsRow(), row...)
}

// saveMapsLocked is noteMapsLocked, and makes a change durable.
func (l *Log) saveMapsLocked() {
	if l.noteMapsLocked() {
		l.o.Inventory.Save()
	}
}
