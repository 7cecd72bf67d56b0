package kafkaproto

import "github.com/chronosdb/chronosdb/kafkaproto/api"

// Shortages counts the rejections caused by a lack of disk space or file descriptors.
func (s *Server) Shortages() api.Shortages { return s.api.Shortages() }
