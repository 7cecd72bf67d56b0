package dedup

import "github.com/chronosdb/chronosdb/log/batch"

// ClaimedMax bounds the IDs of open transactions in a partition.
const ClaimedMax = 262_144

// claims holds the message IDs of records in open transactions. Another record with such an ID is a
// duplicate only if the transaction commits, which is not known yet.
type claims struct {
	owners map[string]batch.ProducerID
	ids    map[batch.ProducerID][]string
}

func newClaims() claims {
	return claims{owners: map[string]batch.ProducerID{}, ids: map[batch.ProducerID][]string{}}
}

// Claim reserves IDs for a producer's open transaction.
func (m *Tracker) Claim(owner batch.ProducerID, ids []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, id := range ids {
		if _, taken := m.mu.claims.owners[id]; !taken {
			m.mu.claims.owners[id] = owner
			m.mu.claims.ids[owner] = append(m.mu.claims.ids[owner], id)
		}
	}
}

// Claimed returns the number of IDs reserved by open transactions.
func (m *Tracker) Claimed() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.mu.claims.owners)
}

// EndClaims releases the claims of a producer whose transaction has ended. The caller must first
// Add the committed IDs.
func (m *Tracker) EndClaims(owner batch.ProducerID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, id := range m.mu.claims.ids[owner] {
		delete(m.mu.claims.owners, id)
	}
	delete(m.mu.claims.ids, owner)
}
