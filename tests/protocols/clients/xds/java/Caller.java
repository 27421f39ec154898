import com.google.protobuf.Empty;
import com.google.protobuf.StringValue;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientInterceptors;
import io.grpc.Grpc;
import io.grpc.InsecureChannelCredentials;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.StatusRuntimeException;
import io.grpc.protobuf.ProtoUtils;
import io.grpc.stub.ClientCalls;
import io.grpc.stub.MetadataUtils;
import java.util.Map;
import java.util.Scanner;
import java.util.TreeMap;
import java.util.concurrent.TimeUnit;

/** Calls a target with gRPC for Java. ../callers.py describes the input and the output. */
public class Caller {
    private static final MethodDescriptor<Empty, StringValue> NAME = MethodDescriptor.newBuilder(
                    ProtoUtils.marshaller(Empty.getDefaultInstance()),
                    ProtoUtils.marshaller(StringValue.getDefaultInstance()))
            .setType(MethodDescriptor.MethodType.UNARY)
            .setFullMethodName("test.Backend/Name")
            .build();

    public static void main(String[] arguments) {
        Channel channel = Grpc.newChannelBuilder(arguments[0], InsecureChannelCredentials.create()).build();
        for (Scanner lines = new Scanner(System.in); lines.hasNextLine(); ) {
            String[] words = lines.nextLine().split("[ =]");
            Metadata headers = new Metadata();
            for (int at = 1; at < words.length; at += 2) {
                headers.put(Metadata.Key.of(words[at], Metadata.ASCII_STRING_MARSHALLER), words[at + 1]);
            }
            Channel withHeaders = ClientInterceptors.intercept(channel, MetadataUtils.newAttachHeadersInterceptor(headers));
            Map<String, Integer> results = new TreeMap<>();
            for (int call = Integer.parseInt(words[0]); call > 0; call--) {
                results.merge(askName(withHeaders), 1, Integer::sum);
            }
            results.forEach((name, number) -> System.out.print(name + "=" + number + " "));
            System.out.println();
        }
    }

    private static String askName(Channel channel) {
        CallOptions limited = CallOptions.DEFAULT.withDeadlineAfter(30, TimeUnit.SECONDS);
        try {
            return ClientCalls.blockingUnaryCall(channel, NAME, limited, Empty.getDefaultInstance()).getValue();
        } catch (StatusRuntimeException error) {
            System.err.println(error.getMessage());
            return "failed";
        }
    }
}
