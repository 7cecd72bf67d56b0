package api

// This file defines the shape (wire layout) of each supported request for checkShape. Fields are
// listed in wire order, with the versions that have them. bytesOf(n) is a fixed field of n bytes.

func bytesOf(n int) field { return field{kind: fixed, size: n} }

func str() field { return field{kind: text} }

func raw() field { return field{kind: blob} }

// arrayOf describes an array of structures with the given fields.
func arrayOf(fields ...field) field { return field{kind: array, fields: structure{fields: fields}} }

// numbers describes an array of n-byte numbers. strs describes an array of strings.
func numbers(n int) field { return field{kind: array, size: n} }

func strs() field { return field{kind: array, size: -1} }

func shapeOf(fields ...field) structure { return structure{fields: fields} }

// topicFields describes a topic name that is replaced by a topic ID from version idsSince.
func topicFields(idsSince int16) (name, id field) {
	return str().to(idsSince - 1), bytesOf(16).from(idsSince)
}

func produceShape() structure {
	name, id := topicFields(13)
	partitions := arrayOf(bytesOf(4), raw())
	// Includes the response entry and the Ack.
	partitions.memory = producePartitionBytes
	topics := arrayOf(name, id, partitions)
	topics.memory = produceTopicBytes
	return shapeOf(str().from(3), bytesOf(2), bytesOf(4), topics)
}

func fetchShape() structure {
	name, id := topicFields(13)
	partitions := arrayOf(bytesOf(4), bytesOf(4).from(9), bytesOf(8), bytesOf(4).from(12),
		bytesOf(8).from(5), bytesOf(4))
	partitions.fields.tagged = []field{bytesOf(16), bytesOf(8)}
	replica := field{kind: nested, fields: shapeOf(bytesOf(4), bytesOf(8))}
	return structure{
		fields: []field{
			bytesOf(4).to(14), bytesOf(4), bytesOf(4), bytesOf(4).from(3), bytesOf(1).from(4),
			bytesOf(8).from(7), arrayOf(name, id, partitions),
			arrayOf(name, id, numbers(4)).from(7), str().from(11),
		},
		tagged: []field{str(), replica},
	}
}

func listOffsetsShape() structure {
	return shapeOf(bytesOf(4), bytesOf(1).from(2),
		arrayOf(str(), arrayOf(bytesOf(4), bytesOf(4).from(4), bytesOf(8))), bytesOf(4).from(10))
}

func metadataShape() structure {
	return shapeOf(arrayOf(bytesOf(16).from(10), str()), bytesOf(1).from(4),
		bytesOf(1).from(8).to(10), bytesOf(1).from(8))
}

func offsetCommitShape() structure {
	name, id := topicFields(10)
	return shapeOf(str(), bytesOf(4), str(), str().from(7), bytesOf(8).from(2).to(4),
		arrayOf(name, id, arrayOf(bytesOf(4), bytesOf(8), bytesOf(4).from(6), str())))
}

func txnOffsetCommitShape() structure {
	name, id := topicFields(6)
	return shapeOf(str(), str(), bytesOf(8), bytesOf(2), bytesOf(4).from(3), str().from(3),
		str().from(3), arrayOf(name, id, arrayOf(bytesOf(4), bytesOf(8), bytesOf(4).from(2), str())))
}

func offsetFetchShape() structure {
	name, id := topicFields(10)
	return shapeOf(str().to(7), arrayOf(str(), numbers(4)).to(7),
		arrayOf(str(), str().from(9), bytesOf(4).from(9), arrayOf(name, id, numbers(4))).from(8),
		bytesOf(1).from(7))
}

func findCoordinatorShape() structure {
	return shapeOf(str().to(3), bytesOf(1).from(1), strs().from(4))
}

func joinGroupShape() structure {
	return shapeOf(str(), bytesOf(4), bytesOf(4).from(1), str(), str().from(5), str(),
		arrayOf(str(), raw()), str().from(8))
}

func heartbeatShape() structure { return shapeOf(str(), bytesOf(4), str(), str().from(3)) }

func leaveGroupShape() structure {
	return shapeOf(str(), str().to(2), arrayOf(str(), str(), str().from(5)).from(3))
}

func syncGroupShape() structure {
	return shapeOf(str(), bytesOf(4), str(), str().from(3), str().from(5), str().from(5),
		arrayOf(str(), raw()))
}

func describeGroupsShape() structure { return shapeOf(strs(), bytesOf(1).from(3)) }

func listGroupsShape() structure { return shapeOf(strs().from(4), strs().from(5)) }

func apiVersionsShape() structure {
	return shapeOf(str().from(3), str().from(3), str().from(5), bytesOf(4).from(5))
}

func createTopicsShape() structure {
	return shapeOf(arrayOf(str(), bytesOf(4), bytesOf(2), arrayOf(bytesOf(4), numbers(4)),
		arrayOf(str(), str())), bytesOf(4), bytesOf(1).from(1))
}

func createPartitionsShape() structure {
	return shapeOf(arrayOf(str(), bytesOf(4), arrayOf(numbers(4))), bytesOf(4), bytesOf(1))
}

func describeClusterShape() structure {
	return shapeOf(bytesOf(1), bytesOf(1).from(1), bytesOf(1).from(2))
}

func deleteTopicsShape() structure {
	return shapeOf(strs().to(5), arrayOf(str(), bytesOf(16)).from(6), bytesOf(4))
}

func initProducerIDShape() structure {
	return shapeOf(str(), bytesOf(4), bytesOf(8).from(3), bytesOf(2).from(3))
}

func offsetForLeaderEpochShape() structure {
	return shapeOf(bytesOf(4).from(3),
		arrayOf(str(), arrayOf(bytesOf(4), bytesOf(4).from(2), bytesOf(4))))
}

func describeConfigsShape() structure {
	return shapeOf(arrayOf(bytesOf(1), str(), strs()), bytesOf(1).from(1), bytesOf(1).from(3))
}

func deleteRecordsShape() structure {
	return shapeOf(arrayOf(str(), arrayOf(bytesOf(4), bytesOf(8))), bytesOf(4))
}

func alterConfigsShape() structure {
	return shapeOf(arrayOf(bytesOf(1), str(), arrayOf(str(), str())), bytesOf(1))
}

func describeLogDirsShape() structure { return shapeOf(arrayOf(str(), numbers(4))) }

func deleteGroupsShape() structure { return shapeOf(strs()) }

func offsetDeleteShape() structure { return shapeOf(str(), arrayOf(str(), numbers(4))) }

func incrementalAlterConfigsShape() structure {
	return shapeOf(arrayOf(bytesOf(1), str(), arrayOf(str(), bytesOf(1), str())), bytesOf(1))
}

func addPartitionsToTxnShape() structure {
	topics := arrayOf(str(), numbers(4))
	return shapeOf(arrayOf(str(), bytesOf(8), bytesOf(2), bytesOf(1), topics).from(4),
		str().to(3), bytesOf(8).to(3), bytesOf(2).to(3), topics.to(3))
}

func addOffsetsToTxnShape() structure { return shapeOf(str(), bytesOf(8), bytesOf(2), str()) }

func endTxnShape() structure { return shapeOf(str(), bytesOf(8), bytesOf(2), bytesOf(1)) }

func writeTxnMarkersShape() structure {
	return shapeOf(arrayOf(bytesOf(8), bytesOf(2), bytesOf(1), arrayOf(str(), numbers(4)), bytesOf(4),
		bytesOf(1).from(2)))
}

func describeProducersShape() structure { return shapeOf(arrayOf(str(), numbers(4))) }

func describeTransactionsShape() structure { return shapeOf(strs()) }

func listTransactionsShape() structure {
	return shapeOf(strs(), numbers(8), bytesOf(8).from(1), str().from(2))
}

func consumerGroupHeartbeatShape() structure {
	return shapeOf(str(), str(), bytesOf(4), str(), str(), bytesOf(4), strs(), str().from(1), str(),
		arrayOf(bytesOf(16), numbers(4)))
}

func consumerGroupDescribeShape() structure { return shapeOf(strs(), bytesOf(1)) }

func saslHandshakeShape() structure { return shapeOf(str()) }

func saslAuthenticateShape() structure { return shapeOf(raw()) }

// aclFields describes an ACL or an ACL filter.
func aclFields() []field {
	return []field{bytesOf(1), str(), bytesOf(1).from(1), str(), str(), bytesOf(1), bytesOf(1)}
}

func alterReplicaLogDirsShape() structure {
	return shapeOf(arrayOf(str(), arrayOf(str(), numbers(4))))
}

func createDelegationTokenShape() structure {
	return shapeOf(str().from(3), str().from(3), arrayOf(str(), str()), bytesOf(8))
}

// delegationTokenShape describes RenewDelegationToken and ExpireDelegationToken.
func delegationTokenShape() structure { return shapeOf(raw(), bytesOf(8)) }

func describeDelegationTokenShape() structure { return shapeOf(arrayOf(str(), str())) }

func electLeadersShape() structure {
	return shapeOf(bytesOf(1).from(1), arrayOf(str(), numbers(4)), bytesOf(4))
}

func alterPartitionReassignmentsShape() structure {
	return shapeOf(bytesOf(4), bytesOf(1).from(1), arrayOf(str(), arrayOf(bytesOf(4), numbers(4))))
}

func listPartitionReassignmentsShape() structure {
	return shapeOf(bytesOf(4), arrayOf(str(), numbers(4)))
}

func describeClientQuotasShape() structure {
	return shapeOf(arrayOf(str(), bytesOf(1), str()), bytesOf(1))
}

func alterClientQuotasShape() structure {
	return shapeOf(arrayOf(arrayOf(str(), str()), arrayOf(str(), bytesOf(8), bytesOf(1))), bytesOf(1))
}

func describeQuorumShape() structure { return shapeOf(arrayOf(str(), arrayOf(bytesOf(4)))) }

func updateFeaturesShape() structure {
	// allow_downgrade (v0) and upgrade_type (v1+) both occupy one byte.
	return shapeOf(bytesOf(4), arrayOf(str(), bytesOf(2), bytesOf(1)), bytesOf(1).from(1))
}

func describeUserSCRAMCredentialsShape() structure { return shapeOf(arrayOf(str())) }

func alterUserSCRAMCredentialsShape() structure {
	return shapeOf(arrayOf(str(), bytesOf(1)), arrayOf(str(), bytesOf(1), bytesOf(4), raw(), raw()))
}

func listConfigResourcesShape() structure { return shapeOf(numbers(1).from(1)) }

func describeTopicPartitionsShape() structure {
	cursor := field{kind: nullable, fields: shapeOf(str(), bytesOf(4))}
	return shapeOf(arrayOf(str()), bytesOf(4), cursor)
}

func shareGroupHeartbeatShape() structure {
	return shapeOf(str(), str(), bytesOf(4), str(), strs())
}

func shareGroupDescribeShape() structure { return shapeOf(strs(), bytesOf(1)) }

// ackTopics describes the topics of a share request, with their acknowledgement batches.
func ackTopics() field {
	return arrayOf(bytesOf(16), arrayOf(bytesOf(4), arrayOf(bytesOf(8+8), numbers(1))))
}

func shareFetchShape() structure {
	forgotten := arrayOf(bytesOf(16), numbers(4))
	return shapeOf(str(), str(), bytesOf(6*4), bytesOf(1+1).from(2), ackTopics(), forgotten)
}

func shareAcknowledgeShape() structure {
	return shapeOf(str(), str(), bytesOf(4), bytesOf(1).from(2), ackTopics())
}

func addRaftVoterShape() structure {
	return shapeOf(str(), bytesOf(4+4+16), arrayOf(str(), str(), bytesOf(2)), bytesOf(1).from(1))
}

func removeRaftVoterShape() structure { return shapeOf(str(), bytesOf(4+16)) }

func streamsGroupHeartbeatShape() structure {
	pairs := arrayOf(str(), str())
	topics := arrayOf(str(), bytesOf(4+2), pairs)
	copartitioned := arrayOf(numbers(2), numbers(2), numbers(2))
	parts := arrayOf(str(), strs(), strs(), topics, strs(), topics, copartitioned)
	parts.memory = 2 * elementBytes // An element with six arrays exceeds elementBytes.
	topology := field{kind: nullable, fields: shapeOf(bytesOf(4), parts)}
	endpoint := field{kind: nullable, fields: shapeOf(str(), bytesOf(2))}
	tasks, offsets := arrayOf(str(), numbers(4)), arrayOf(str(), bytesOf(4+8))
	return shapeOf(str(), str(), bytesOf(4+4), str(), str(), bytesOf(4), topology,
		tasks, tasks, tasks, str(), endpoint, pairs, offsets, offsets, bytesOf(1))
}

func streamsGroupDescribeShape() structure {
	return shapeOf(strs(), bytesOf(1), bytesOf(1).from(1))
}

func describeShareGroupOffsetsShape() structure {
	return shapeOf(arrayOf(str(), arrayOf(str(), numbers(4))))
}

func alterShareGroupOffsetsShape() structure {
	return shapeOf(str(), arrayOf(str(), arrayOf(bytesOf(4+8))))
}

func deleteShareGroupOffsetsShape() structure { return shapeOf(str(), arrayOf(str())) }

func streamsTopologyUpdateShape() structure {
	node := []field{str(), bytesOf(1), strs(), str(), strs(), strs()}
	one := field{kind: nested, fields: shapeOf(node...)}
	stores := arrayOf(one, one)
	stores.memory = 2 * elementBytes // Each store holds two nodes.
	topology := field{kind: nested, fields: shapeOf(arrayOf(str(), arrayOf(node...)), stores)}
	return shapeOf(str(), str(), bytesOf(4), topology)
}
