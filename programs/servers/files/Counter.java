import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.ByteBuffer;
import java.nio.channels.FileChannel;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;

/** An HTTP server. Each request appends a byte to a file, and gets the file's length. */
public class Counter {
    public static void main(String[] arguments) throws IOException {
        var file = FileChannel.open(Path.of("count"), StandardOpenOption.CREATE, StandardOpenOption.APPEND);
        try (var directory = FileChannel.open(Path.of("."))) {
            directory.force(true);
        }
        // Without an executor, one thread handles all requests.
        var server = HttpServer.create(new InetSocketAddress(80), 0);
        server.createContext("/", exchange -> {
            file.write(ByteBuffer.wrap(new byte[] {'+'}));
            file.force(false);
            var count = Long.toString(file.size()).getBytes();
            exchange.sendResponseHeaders(200, count.length);
            exchange.getResponseBody().write(count);
            exchange.close();
        });
        server.start();
    }
}
