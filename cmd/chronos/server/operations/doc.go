// Package operations is the backend of the HTTP routes that drain and remove brokers and move
// replicas. It defines their responses, and converts the plans and the progress of package reassign
// to them. It has no state: drained brokers and operations are in the cluster's metadata.
package operations
