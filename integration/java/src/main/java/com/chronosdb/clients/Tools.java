package com.chronosdb.clients;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import org.apache.kafka.common.utils.internals.Exit;

/**
 * Runs Kafka's tools one after the other in one JVM, whose start costs more than most of them. Each
 * line of the input has a class and its arguments. What the tool prints is followed by its status.
 */
public final class Tools {
  /** The first exit status that the tool requested, or null if it has requested none. */
  private static Integer status;

  /** Thrown instead of exiting the JVM. Some tools print it, so it has no stack trace. */
  private static final class Exited extends Error {
    Exited() {
      super("the tool has ended", null, false, false);
    }
  }

  public static void main(String[] args) throws Exception {
    System.setErr(System.out);
    Exit.setExitProcedure((code, message) -> {
      if (status == null) {
        status = code;
      }
      throw new Exited();
    });
    var in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (String line = in.readLine(); line != null; line = in.readLine()) {
      System.out.println("\n=== status " + run(line.trim().split(" +")));
    }
    System.exit(0);
  }

  private static int run(String[] words) throws ReflectiveOperationException {
    status = null;
    Method main = Class.forName("org.apache.kafka.tools." + words[0]).getMethod("main", String[].class);
    try {
      main.invoke(null, (Object) Arrays.copyOfRange(words, 1, words.length));
    } catch (InvocationTargetException e) {
      if (status == null) {
        e.getCause().printStackTrace();
        return 1;
      }
    }
    return status == null ? 0 : status;
  }
}
