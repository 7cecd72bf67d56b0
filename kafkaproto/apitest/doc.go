// Package apitest provides fakes of the layers below the Kafka front end. Its partitions keep
// batches in memory, and a test controls when they become durable. Its coordinators record requests
// and return canned responses. Only tests import it.
package apitest
