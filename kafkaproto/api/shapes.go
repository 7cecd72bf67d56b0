package api

// The shapes of the requests that are served: fields in the order of the wire, with the versions
// that have them. Numbers are bytes of fixed fields.

func bytesOf(n int) field { return field{kind: fixed, size: n} }

func str() field { return field{kind: text} }

func raw() field { return field{kind: blob} }

// each is an array of structures.
func each(fields ...field) field { return field{kind: array, fields: structure{fields: fields}} }

// numbers is an array of numbers of n bytes, and strs one of strings.
func numbers(n int) field { return field{kind: array, size: n} }

func strs() field { return field{kind: array, size: -1} }

func shapeOf(fields ...field) structure { return structure{fields: fields} }

// topicFields are a topic's name, or its id from a version on.
func topicFields(ids int16) (name, id field) {
	return str().to(ids - 1), bytesOf(16).from(ids)
}

func produceShape() structure {
	name, id := topicFields(13)
	partitions := each(bytesOf(4), raw())
	// With the answer for it and its Ack.
	partitions.memory = producePartitionBytes
	topics := each(name, id, partitions)
	topics.memory = produceTopicBytes
	return shapeOf(str().from(3), bytesOf(2), bytesOf(4), topics)
}

func fetchShape() structure {
	name, id := topicFields(13)
	partitions := each(bytesOf(4), bytesOf(4).from(9), bytesOf(8), bytesOf(4).from(12),
		bytesOf(8).from(5), bytesOf(4))
	partitions.fields.tagged = []field{bytesOf(16), bytesOf(8)}
	replica := field{kind: nested, fields: shapeOf(bytesOf(4), bytesOf(8))}
	return structure{
		fields: []field{
			bytesOf(4).to(14), bytesOf(4), bytesOf(4), bytesOf(4).from(3), bytesOf(1).from(4),
			bytesOf(8).from(7), each(name, id, partitions),
			each(name, id, numbers(4)).from(7), str().from(11),
		},
		tagged: []field{str(), replica},
	}
}

func listOffsetsShape() structure {
	return shapeOf(bytesOf(4), bytesOf(1).from(2),
		each(str(), each(bytesOf(4), bytesOf(4).from(4), bytesOf(8))), bytesOf(4).from(10))
}

func metadataShape() structure {
	return shapeOf(each(bytesOf(16).from(10), str()), bytesOf(1).from(4),
		bytesOf(1).from(8).to(10), bytesOf(1).from(8))
}

func offsetCommitShape() structure {
	name, id := topicFields(10)
	return shapeOf(str(), bytesOf(4), str(), str().from(7), bytesOf(8).from(2).to(4),
		each(name, id, each(bytesOf(4), bytesOf(8), bytesOf(4).from(6), str())))
}

func txnOffsetCommitShape() structure {
	name, id := topicFields(6)
	return shapeOf(str(), str(), bytesOf(8), bytesOf(2), bytesOf(4).from(3), str().from(3),
		str().from(3), each(name, id, each(bytesOf(4), bytesOf(8), bytesOf(4).from(2), str())))
}

func offsetFetchShape() structure {
	name, id := topicFields(10)
	return shapeOf(str().to(7), each(str(), numbers(4)).to(7),
		each(str(), str().from(9), bytesOf(4).from(9), each(name, id, numbers(4))).from(8),
		bytesOf(1).from(7))
}

func findCoordinatorShape() structure {
	return shapeOf(str().to(3), bytesOf(1).from(1), strs().from(4))
}

func joinGroupShape() structure {
	return shapeOf(str(), bytesOf(4), bytesOf(4).from(1), str(), str().from(5), str(),
		each(str(), raw()), str().from(8))
}

func heartbeatShape() structure { return shapeOf(str(), bytesOf(4), str(), str().from(3)) }

func leaveGroupShape() structure {
	return shapeOf(str(), str().to(2), each(str(), str(), str().from(5)).from(3))
}

func syncGroupShape() structure {
	return shapeOf(str(), bytesOf(4), str(), str().from(3), str().from(5), str().from(5),
		each(str(), raw()))
}

func describeGroupsShape() structure { return shapeOf(strs(), bytesOf(1).from(3)) }

func listGroupsShape() structure { return shapeOf(strs().from(4), strs().from(5)) }

func apiVersionsShape() structure {
	return shapeOf(str().from(3), str().from(3), str().from(5), bytesOf(4).from(5))
}

func createTopicsShape() structure {
	return shapeOf(each(str(), bytesOf(4), bytesOf(2), each(bytesOf(4), numbers(4)),
		each(str(), str())), bytesOf(4), bytesOf(1).from(1))
}

func createPartitionsShape() structure {
	return shapeOf(each(str(), bytesOf(4), each(numbers(4))), bytesOf(4), bytesOf(1))
}

func describeClusterShape() structure {
	return shapeOf(bytesOf(1), bytesOf(1).from(1), bytesOf(1).from(2))
}

func deleteTopicsShape() structure {
	return shapeOf(strs().to(5), each(str(), bytesOf(16)).from(6), bytesOf(4))
}

func initProducerIDShape() structure {
	return shapeOf(str(), bytesOf(4), bytesOf(8).from(3), bytesOf(2).from(3))
}

func offsetForLeaderEpochShape() structure {
	return shapeOf(bytesOf(4).from(3), each(str(), each(bytesOf(4), bytesOf(4).from(2), bytesOf(4))))
}

func describeConfigsShape() structure {
	return shapeOf(each(bytesOf(1), str(), strs()), bytesOf(1).from(1), bytesOf(1).from(3))
}

func deleteRecordsShape() structure {
	return shapeOf(each(str(), each(bytesOf(4), bytesOf(8))), bytesOf(4))
}

func alterConfigsShape() structure {
	return shapeOf(each(bytesOf(1), str(), each(str(), str())), bytesOf(1))
}

func describeLogDirsShape() structure { return shapeOf(each(str(), numbers(4))) }

func deleteGroupsShape() structure { return shapeOf(strs()) }

func offsetDeleteShape() structure { return shapeOf(str(), each(str(), numbers(4))) }

func incrementalAlterConfigsShape() structure {
	return shapeOf(each(bytesOf(1), str(), each(str(), bytesOf(1), str())), bytesOf(1))
}

func addPartitionsToTxnShape() structure {
	topics := each(str(), numbers(4))
	return shapeOf(each(str(), bytesOf(8), bytesOf(2), bytesOf(1), topics).from(4),
		str().to(3), bytesOf(8).to(3), bytesOf(2).to(3), topics.to(3))
}

func addOffsetsToTxnShape() structure { return shapeOf(str(), bytesOf(8), bytesOf(2), str()) }

func endTxnShape() structure { return shapeOf(str(), bytesOf(8), bytesOf(2), bytesOf(1)) }

func writeTxnMarkersShape() structure {
	return shapeOf(each(bytesOf(8), bytesOf(2), bytesOf(1), each(str(), numbers(4)), bytesOf(4),
		bytesOf(1).from(2)))
}

func describeProducersShape() structure { return shapeOf(each(str(), numbers(4))) }

func describeTransactionsShape() structure { return shapeOf(strs()) }

func listTransactionsShape() structure {
	return shapeOf(strs(), numbers(8), bytesOf(8).from(1), str().from(2))
}

func consumerGroupHeartbeatShape() structure {
	return shapeOf(str(), str(), bytesOf(4), str(), str(), bytesOf(4), strs(), str().from(1), str(),
		each(bytesOf(16), numbers(4)))
}

func consumerGroupDescribeShape() structure { return shapeOf(strs(), bytesOf(1)) }

func saslHandshakeShape() structure { return shapeOf(str()) }

func saslAuthenticateShape() structure { return shapeOf(raw()) }

// aclFields are those of an access rule, and of a filter of them.
func aclFields() []field {
	return []field{bytesOf(1), str(), bytesOf(1).from(1), str(), str(), bytesOf(1), bytesOf(1)}
}

func alterReplicaLogDirsShape() structure {
	return shapeOf(each(str(), each(str(), numbers(4))))
}

func createDelegationTokenShape() structure {
	return shapeOf(str().from(3), str().from(3), each(str(), str()), bytesOf(8))
}

// delegationTokenShape is that of a request to renew a token, or to let it expire.
func delegationTokenShape() structure { return shapeOf(raw(), bytesOf(8)) }

func describeDelegationTokenShape() structure { return shapeOf(each(str(), str())) }

func electLeadersShape() structure {
	return shapeOf(bytesOf(1).from(1), each(str(), numbers(4)), bytesOf(4))
}

func alterPartitionReassignmentsShape() structure {
	return shapeOf(bytesOf(4), bytesOf(1).from(1), each(str(), each(bytesOf(4), numbers(4))))
}

func listPartitionReassignmentsShape() structure {
	return shapeOf(bytesOf(4), each(str(), numbers(4)))
}

func describeClientQuotasShape() structure {
	return shapeOf(each(str(), bytesOf(1), str()), bytesOf(1))
}

func alterClientQuotasShape() structure {
	return shapeOf(each(each(str(), str()), each(str(), bytesOf(8), bytesOf(1))), bytesOf(1))
}

func describeQuorumShape() structure { return shapeOf(each(str(), each(bytesOf(4)))) }

func updateFeaturesShape() structure {
	// What allows a downgrade is one byte in each version.
	return shapeOf(bytesOf(4), each(str(), bytesOf(2), bytesOf(1)), bytesOf(1).from(1))
}

func describeUserSCRAMCredentialsShape() structure { return shapeOf(each(str())) }

func alterUserSCRAMCredentialsShape() structure {
	return shapeOf(each(str(), bytesOf(1)), each(str(), bytesOf(1), bytesOf(4), raw(), raw()))
}

func listConfigResourcesShape() structure { return shapeOf(numbers(1).from(1)) }

func describeTopicPartitionsShape() structure {
	cursor := field{kind: maybe, fields: shapeOf(str(), bytesOf(4))}
	return shapeOf(each(str()), bytesOf(4), cursor)
}

func shareGroupHeartbeatShape() structure {
	return shapeOf(str(), str(), bytesOf(4), str(), strs())
}

func shareGroupDescribeShape() structure { return shapeOf(strs(), bytesOf(1)) }

// acknowledged are topics with what a member of a share group says of their records.
func acknowledged() field {
	return each(bytesOf(16), each(bytesOf(4), each(bytesOf(8+8), numbers(1))))
}

func shareFetchShape() structure {
	forgotten := each(bytesOf(16), numbers(4))
	return shapeOf(str(), str(), bytesOf(6*4), bytesOf(1+1).from(2), acknowledged(), forgotten)
}

func shareAcknowledgeShape() structure {
	return shapeOf(str(), str(), bytesOf(4), bytesOf(1).from(2), acknowledged())
}

func addRaftVoterShape() structure {
	return shapeOf(str(), bytesOf(4+4+16), each(str(), str(), bytesOf(2)), bytesOf(1).from(1))
}

func removeRaftVoterShape() structure { return shapeOf(str(), bytesOf(4+16)) }

func streamsGroupHeartbeatShape() structure {
	pairs := each(str(), str())
	topics := each(str(), bytesOf(4+2), pairs)
	copartitioned := each(numbers(2), numbers(2), numbers(2))
	parts := each(str(), strs(), strs(), topics, strs(), topics, copartitioned)
	parts.memory = 2 * elementBytes // Its six arrays take more than one element is counted as.
	topology := field{kind: maybe, fields: shapeOf(bytesOf(4), parts)}
	endpoint := field{kind: maybe, fields: shapeOf(str(), bytesOf(2))}
	tasks, offsets := each(str(), numbers(4)), each(str(), bytesOf(4+8))
	return shapeOf(str(), str(), bytesOf(4+4), str(), str(), bytesOf(4), topology,
		tasks, tasks, tasks, str(), endpoint, pairs, offsets, offsets, bytesOf(1))
}

func streamsGroupDescribeShape() structure {
	return shapeOf(strs(), bytesOf(1), bytesOf(1).from(1))
}

func describeShareGroupOffsetsShape() structure {
	return shapeOf(each(str(), each(str(), numbers(4))))
}

func alterShareGroupOffsetsShape() structure {
	return shapeOf(str(), each(str(), each(bytesOf(4+8))))
}

func deleteShareGroupOffsetsShape() structure { return shapeOf(str(), each(str())) }

func streamsTopologyUpdateShape() structure {
	node := []field{str(), bytesOf(1), strs(), str(), strs(), strs()}
	one := field{kind: nested, fields: shapeOf(node...)}
	stores := each(one, one)
	stores.memory = 2 * elementBytes // Each holds two nodes.
	topology := field{kind: nested, fields: shapeOf(each(str(), each(node...)), stores)}
	return shapeOf(str(), str(), bytesOf(4), topology)
}
