import static java.nio.charset.StandardCharsets.UTF_8;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.URLDecoder;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Executors;

/**
 * Lets the scenarios create objects of one class and call their methods, all of whose parameters are strings. The query
 * of a request has the number of an object, the name of a method or "new", and the arguments.
 */
record ObjectServer(Class<?> type, List<Object> objects) {
    static void serve(Class<?> type, String port) throws IOException {
        var server = HttpServer.create(new InetSocketAddress(InetAddress.getLoopbackAddress(), Integer.parseInt(port)), 0);
        server.createContext("/", new ObjectServer(type, new CopyOnWriteArrayList<>())::respond);
        server.setExecutor(Executors.newCachedThreadPool());
        server.start();
        System.out.println("listening for calls");
    }

    private void respond(HttpExchange exchange) throws IOException {
        List<String> words = Arrays.stream(exchange.getRequestURI().getRawQuery().split("&", -1))
                .map(word -> URLDecoder.decode(word, UTF_8))
                .toList();
        Object result;
        try {
            result = invoke(words.get(0), words.get(1), words.subList(2, words.size()).toArray());
        } catch (ReflectiveOperationException error) {
            error.printStackTrace();
            result = error.getCause() == null ? error : error.getCause();
        }
        try (exchange) {
            exchange.sendResponseHeaders(result instanceof Throwable ? 500 : 200, 0);
            exchange.getResponseBody().write(String.valueOf(result).getBytes(UTF_8));
        }
    }

    private Object invoke(String number, String method, Object[] arguments) throws ReflectiveOperationException {
        Class<?>[] parameters = Collections.nCopies(arguments.length, String.class).toArray(Class<?>[]::new);
        if (!method.equals("new")) {
            return type.getMethod(method, parameters).invoke(objects.get(Integer.parseInt(number)), arguments);
        }
        Object object = type.getConstructor(parameters).newInstance(arguments);
        objects.add(object);
        return objects.indexOf(object);
    }
}
