package staging

// Fate is what Stage has decided for one record, in the terms of its producer.
type Fate struct {
	Kind FateKind
	Due  UnixMs // the first due time of a FateScheduled record
}

// FateKind classifies a Fate.
type FateKind uint8

// The values are sent between brokers.
const (
	FatePlain        FateKind = iota // the record goes to the partition log with its batch
	FateScheduled                    // the record is delivered at its due time
	FateCancellation                 // the record cancels a pending record, if there is one
	FateDuplicate                    // the topic already has the record's message ID
	FateUnchanged                    // the record is a declaration that has no effect
	FateOrphan                       // the record is dropped, because its parent was cancelled
)

// fate does not apply to the records of a transaction.
func (d *Decision) fate(p *Plan) Fate {
	switch {
	case d.unchanged:
		return Fate{Kind: FateUnchanged}
	case d.isOrphan:
		return Fate{Kind: FateOrphan}
	case d.Action == ActionDrop:
		return Fate{Kind: FateDuplicate}
	case d.Action == ActionCancel:
		return Fate{Kind: FateCancellation}
	case p.Split && d.isPlain(), p.InlineDue && d.canInline():
		return Fate{Kind: FatePlain}
	default:
		return Fate{FateScheduled, d.Due}
	}
}
