// Package pull serves the workers that pull jobs over HTTP, at any broker. Such a worker is no
// member of its share group. It gets a receipt for each job, and can settle that at every broker.
//
// The package lets all waiting polls of a group share one request to each partition leader, and all
// settlements likewise. DESIGN.md has the rules. Package httpapi has the routes, and package shares
// implements the Backend.
package pull
