// Core's JSON reader and writer go byte by byte, and take longer than many handlers. So parameters arrive parsed, and this file
// defines UniValue::write(), which keeps the linker from taking Core's.
#include "json.h"

#include "codec.h"

#include <serialize.h>
#include <streams.h>
#include <univalue_escapes.h>

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

namespace {

UniValue ReadJson(SpanReader& reader)
{
    const auto read_text{[&] {
        std::string text;
        reader >> text;
        return text;
    }};
    const auto read_container{[&](UniValue::VType type) {
        UniValue container{type};
        const uint64_t count{ReadCompactSize(reader)};
        container.reserve(count);
        for (uint64_t index{0}; index < count; ++index) {
            if (type == UniValue::VARR) {
                container.push_back(ReadJson(reader));
            } else {
                std::string key{read_text()};
                container.pushKVEnd(std::move(key), ReadJson(reader));
            }
        }
        return container;
    }};

    switch (ser_readdata8(reader)) {
    case 'n': return UniValue{};
    case 't': return UniValue{true};
    case 'f': return UniValue{false};
    case '0': return UniValue{UniValue::VNUM, read_text()};
    case '"': return UniValue{UniValue::VSTR, read_text()};
    case '[': return read_container(UniValue::VARR);
    case '{': return read_container(UniValue::VOBJ);
    default: throw keyless::Refused{"unknown type of a JSON value"};
    }
}

class JsonWriter
{
    //! Spaces for each level. With none, everything is on one line.
    const unsigned m_indent;

    void NewLine()
    {
        if (m_indent > 0) text += '\n';
    }

    void Indent(unsigned level)
    {
        if (m_indent > 0) text.append(m_indent * level, ' ');
    }

    void String(std::string_view value)
    {
        text += '"';
        // Hex and base64 need no escapes, and are copied in one piece.
        size_t copied{0};
        for (size_t at{0}; at < value.size(); ++at) {
            const char* const escape{escapes[static_cast<unsigned char>(value[at])]};
            if (!escape) [[likely]] continue;
            text.append(value.substr(copied, at - copied)).append(escape);
            copied = at + 1;
        }
        text.append(value.substr(copied));
        text += '"';
    }

    void Container(const UniValue& value, unsigned level)
    {
        const std::string* const keys{value.isObject() ? value.getKeys().data() : nullptr};
        const std::vector<UniValue>& items{value.getValues()};

        text += value.isObject() ? '{' : '[';
        NewLine();
        for (size_t index{0}; index < items.size(); ++index) {
            Indent(level);
            if (keys) {
                String(keys[index]);
                text += ':';
                if (m_indent > 0) text += ' ';
            }
            Value(items[index], level + 1);
            if (index + 1 < items.size()) text += ',';
            NewLine();
        }
        Indent(level - 1);
        text += value.isObject() ? '}' : ']';
    }

public:
    std::string text;

    explicit JsonWriter(unsigned indent) : m_indent{indent} {}

    void Value(const UniValue& value, unsigned level)
    {
        switch (value.getType()) {
        case UniValue::VNULL: text += "null"; break;
        case UniValue::VBOOL: text += value.isTrue() ? "true" : "false"; break;
        case UniValue::VNUM: text += value.getValStr(); break;
        case UniValue::VSTR: String(value.getValStr()); break;
        case UniValue::VARR:
        case UniValue::VOBJ: Container(value, level); break;
        }
    }
};

} // namespace

UniValue keyless::DecodeJson(kl_in encoded)
{
    SpanReader reader{View(encoded)};
    return ReadJson(reader);
}

std::string UniValue::write(unsigned int indent, unsigned int level) const
{
    JsonWriter writer{indent};
    writer.Value(*this, level == 0 ? 1 : level);
    return std::move(writer.text);
}
