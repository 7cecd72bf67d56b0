package memory

import "maps"

// This file limits the memory of each user, by the same rules as the total.

// LimitUsers sets the function that returns a principal's limit in bytes, or 0 if it has none. It
// must be called before the account is used.
func (a *Account) LimitUsers(limitOf func(principal string) int64) { a.limitOf = limitOf }

// LimitOf returns a principal's limit, or 0 if it has none.
func (a *Account) LimitOf(principal string) int64 {
	if a.limitOf == nil || principal == "" {
		return 0
	}
	return a.limitOf(principal)
}

// ReserveFor reserves memory within a principal's limit, and reports whether it succeeded. isNew
// selects the rule of ReserveNew. The memory must be reserved in the total separately.
func (a *Account) ReserveFor(principal string, more Usage, isNew bool) bool {
	limit := a.LimitOf(principal)
	a.reserveMu.Lock()
	defer a.reserveMu.Unlock()
	if limit > 0 && !fits(a.users[principal], more, limit, isNew) {
		a.rejected.Add(1)
		return false
	}
	a.chargeUserLocked(principal, more)
	return true
}

// ChargeUser is like Charge, for a principal's usage. It ignores the empty principal.
func (a *Account) ChargeUser(principal string, u Usage) {
	if principal == "" || u == (Usage{}) {
		return
	}
	a.reserveMu.Lock()
	defer a.reserveMu.Unlock()
	a.chargeUserLocked(principal, u)
}

func (a *Account) chargeUserLocked(principal string, u Usage) {
	a.users[principal] = a.users[principal].Plus(u)
	if a.users[principal] == (Usage{}) {
		delete(a.users, principal)
	}
}

// UsedBy returns the usage of one principal.
func (a *Account) UsedBy(principal string) Usage {
	a.reserveMu.Lock()
	defer a.reserveMu.Unlock()
	return a.users[principal]
}

// Users returns the usage of all principals that own a group or a transactional ID.
func (a *Account) Users() map[string]Usage {
	a.reserveMu.Lock()
	defer a.reserveMu.Unlock()
	return maps.Clone(a.users)
}
